/// One request of a client.
enum Operation {
    case put(Write)
    /// A linearizable read at one of the nodes.
    case get(key: Int, node: Int)
}

/// The outcome of a request.
enum Outcome {
    case acknowledged
    case value([UInt8]?)
    /// Definitely not applied.
    case rejected(String)
    /// A write that may or may not take effect, or a read without a response.
    case unknown(String)
}

/// The system under test: in-process nodes, or a cluster behind its HTTP API. Confined to the clients' event loop.
protocol SystemUnderTest: AnyObject, SendableMetatype {
    /// Called once for each operation, never from within ``perform(_:client:)``.
    var completion: (_ client: Int, _ outcome: Outcome) -> Void { get set }
    /// Starts an operation. A client has at most one in progress.
    func perform(_ operation: Operation, client: Int)
    /// Looks for the node that writes should go to.
    func findLeader()
}

/// Supplies the operations of a ``ClientLoop``. Confined to its event loop.
protocol OperationSource: AnyObject {
    /// The total number of operations, for the progress line.
    var total: Int { get }
    /// The client's next operation, or nil if there is none left.
    func next(client: Int) -> Operation?
    /// Records an outcome. Returns false if the operation failed, and the client should pause.
    func completed(_ operation: Operation, _ outcome: Outcome) -> Bool
}
