/// One request of a client.
package enum Operation: Equatable {
    case put(WorkloadPut)
    /// A linearizable read at one of the nodes, or for nil at the node that takes the puts.
    case get(key: Int, node: Int?)
}

/// The outcome of one attempt at an operation.
package enum Outcome {
    case acknowledged
    case value([UInt8]?)
    indirect case failed(AttemptFailure)
}

package struct AttemptFailure: Sendable {
    package enum Kind: Sendable {
        /// Not applied, for a reason that may pass.
        case transient
        /// Not applied, and a retry would fare no better.
        case permanent
        /// No response, or one that leaves open whether a put will take effect.
        case unknown
    }

    package let kind: Kind
    /// A few words by which failures are counted, such as `503 no_leader`.
    package let cause: String
    /// The whole message.
    package let reason: String

    package init(_ kind: Kind, cause: String, reason: String? = nil) {
        self.kind = kind
        self.cause = cause
        self.reason = reason ?? cause
    }
}

/// The system under test: in-process nodes, or a cluster behind its HTTP API. Confined to the clients' event loop.
package protocol SystemUnderTest: AnyObject, SendableMetatype {
    /// Called once for each attempt, never from within ``perform(_:client:)``.
    var completion: (_ client: Int, _ outcome: Outcome) -> Void { get set }
    /// Starts an attempt. A client has at most one in progress.
    func perform(_ operation: Operation, client: Int)
    /// Looks for the node that writes should go to.
    func findLeader()
}

/// Supplies the operations of a ``ClientLoop``. Confined to its event loop.
package protocol OperationSource: AnyObject {
    /// The number of operations, for the progress line; nil if there is no limit.
    var total: Int? { get }
    /// The client's next operation, or nil if there is none left.
    func next(client: Int) -> Operation?
    /// Records the outcome of each attempt.
    func completed(_ operation: Operation, _ outcome: Outcome)
}
