import NIOCore
import Synchronization
import VikDB
import VikWire

/// Clients that call the nodes of a ``LocalCluster`` directly. Confined to their event loop.
final class DirectClients: SystemUnderTest {
    var completion: (_ client: Int, _ outcome: Outcome) -> Void = { _, _ in }
    private let cluster: LocalCluster
    private let workload: Workload
    private let writes: ReplyMailbox<WriteOutcome>
    private let reads: ReplyMailbox<ReadOutcome>
    private var leader = 0
    /// The version of each written key, if puts are conditional.
    private var versions: [Int: LogIndex]?
    /// The key that each client is writing.
    private var keys: [UInt64: Int] = [:]

    /// - Parameter isConditional: whether each put requires the version from the previous put to its key.
    init(_ cluster: LocalCluster, _ workload: Workload, isConditional: Bool, eventLoop: any EventLoop) {
        self.cluster = cluster
        self.workload = workload
        if isConditional { versions = [:] }
        writes = ReplyMailbox(eventLoop: eventLoop)
        reads = ReplyMailbox(eventLoop: eventLoop)
        writes.connect { [weak self] replies, waited in self?.receive(replies, waited) }
        reads.connect { [weak self] replies, _ in
            for reply in replies { self?.completion(Int(reply.requestID), Outcome(reply.outcome)) }
        }
    }

    func perform(_ operation: Operation, client: Int) {
        let requestID = UInt64(client)
        switch operation {
        case .put(let write):
            cluster.nodes[leader].write(proposal(write, requestID), for: Caller(writes.sink, requestID: requestID))
        case .get(let key, let node):
            cluster.nodes[node ?? leader].read(
                .get(key: workload.key(key)), .linearizable, for: Caller(reads.sink, requestID: requestID))
        }
    }

    private func proposal(_ write: WorkloadPut, _ requestID: UInt64) -> Proposal {
        let command = workload.command(write)
        guard let versions else { return Proposal(command: command) }
        keys[requestID] = write.key
        let condition = Transaction.Condition(
            key: workload.key(write.key), .number(.version, .equal, [versions[write.key]?.rawValue ?? 0]))
        // One put fits into an entry, and without an idempotency key nothing is hashed.
        return try! Write(.command(command, conditions: [condition])).sealed { _ in [] }
    }

    private func receive(_ replies: [Reply<WriteOutcome>], _ waited: TimeAmount) {
        // The HTTP server normally records this stage.
        cluster.nodes[leader].gatewayMetrics.observeAnswers(replies.count, delay: waited)
        for reply in replies {
            noteVersion(reply)
            completion(Int(reply.requestID), Outcome(reply.outcome))
        }
    }

    private func noteVersion(_ reply: Reply<WriteOutcome>) {
        guard versions != nil, case .written(let version, let result) = reply.outcome, let key = keys[reply.requestID]
        else { return }
        // An attempt with an unknown outcome may have changed the version, and the retry needs the new one.
        if case .decided(let decision, _) = result, decision.outcome != .then {
            versions?[key] = decision.found
        } else {
            versions?[key] = version
        }
    }

    func findLeader() {
        if let found = cluster.leader { leader = found }
    }
}

/// Hands the nodes' replies to the clients' loop, with one wake-up for all replies that arrive before it runs. Any
/// thread may deliver. Bounded by the number of clients, because each waits for at most one reply.
private struct ReplyMailbox<Kind: Sendable> {
    /// Receives replies, and how long the first of them has waited.
    typealias Receiver = ([Reply<Kind>], TimeAmount) -> Void

    private final class Waiting: Sendable {
        let replies = Mutex<[Reply<Kind>]>([])
    }

    let sink: ReplySink<Kind>
    /// Set once, before the first request.
    private let receiver: NIOLoopBoundBox<Receiver>

    /// Call on the loop.
    init(eventLoop: any EventLoop) {
        receiver = NIOLoopBoundBox({ _, _ in }, eventLoop: eventLoop)
        sink = ReplySink { [receiver, waiting = Waiting()] replies in
            let isFirst = waiting.replies.withLock { waiting in
                let isFirst = waiting.isEmpty
                waiting.append(contentsOf: replies)
                return isFirst
            }
            guard isFirst else { return }
            let start = NIODeadline.now()
            eventLoop.execute { receiver.value(waiting.replies.withLock { exchange(&$0, with: []) }, .now() - start) }
        }
    }

    /// Call on the loop.
    func connect(_ receiver: @escaping Receiver) {
        self.receiver.value = receiver
    }
}

extension AttemptFailure {
    fileprivate init(_ rejection: Rejection) {
        let reason = "\(rejection)"
        // The name of the case, without its values.
        self.init(
            rejection == .diskFull ? .permanent : .transient, cause: String(reason.prefix { $0 != "(" }), reason: reason
        )
    }
}

extension Outcome {
    fileprivate init(_ outcome: WriteOutcome) {
        switch outcome {
        case .written(_, .decided(let decision, _)) where decision.outcome != .then:
            self = .failed(AttemptFailure(.transient, cause: "the key has another version"))
        case .written: self = .acknowledged
        case .notApplied(let rejection): self = .failed(AttemptFailure(rejection))
        case .unknown(let reason): self = .failed(AttemptFailure(.unknown, cause: "\(reason)"))
        }
    }

    fileprivate init(_ outcome: ReadOutcome) {
        switch outcome {
        case .served(.value(let stored), _): self = .value(stored?.bytes)
        case .served(let result, _): self = .failed(AttemptFailure(.permanent, cause: "a get returned \(result)"))
        case .notServed(let rejection): self = .failed(AttemptFailure(rejection))
        }
    }
}
