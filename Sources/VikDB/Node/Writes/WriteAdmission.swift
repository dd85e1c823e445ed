import NIOCore
import VikWire

/// Decides whether the node has room for a write: on its disk, in its queues and in the engine. Holds the writes that
/// it has admitted or delayed.
struct WriteAdmission {
    /// The work that earlier writes have left behind.
    struct Backlog {
        /// In the log, and not yet committed or durable.
        let unsettledBytes: Int
        let unappliedEntries: UInt64
        let applyLagTicks: UInt64
        /// How fast entries are applied while the engine is slowed down.
        let slowedBytesPerTick: Int
    }

    /// Places in the queue that only token commands may take.
    private static let tokenReserve = 64

    var queue = WriteQueue()
    private var throttle = ExpiryThrottle()
    private let options: NodeOptions
    private let engine: Engine

    init(options: NodeOptions, engine: Engine) {
        self.options = options
        self.engine = engine
    }

    /// The writes that have no reply yet.
    var count: Int { queue.count + throttle.count }

    /// Nil if there is room.
    func rejection(of proposal: Proposal, _ disk: DiskSpace, _ backlog: Backlog) -> Refusal? {
        if disk.isFull, !(proposal.needsNoSpace && disk.hasRoomForDeletes(isEngineStalled: engine.isStalled)) {
            return .diskFull
        }
        // The client whose token is being revoked may be the cause of the overload.
        if proposal.kind == .token {
            return queue.count < options.maxWaitingWrites + Self.tokenReserve ? nil : .overloaded
        }
        if queue.count >= options.maxWaitingWrites
            || queue.admittedBytes + backlog.unsettledBytes >= options.raft.maxUncommittedBytes
            || backlog.unappliedEntries > options.maxUnappliedEntries
            || isApplyingLate(for: proposal.kind, backlog)
        {
            return .overloaded
        }
        return isEngineBehind(backlog) ? .engineBehind : nil
    }

    /// Whether the apply lag is too high to admit another entry of this kind. A few requests can cause a lot of work,
    /// which only shows when they are applied.
    private func isApplyingLate(for kind: EntryKind, _ backlog: Backlog) -> Bool {
        let half = UInt64(options.requestWaitTicks / 2)
        let most = kind.readsState ? min(half, options.transactionLagTicks) : half
        guard backlog.unappliedEntries > 0, backlog.applyLagTicks >= most else { return false }
        // While merges are behind, applying is throttled on purpose, and admission is limited by bytes instead.
        return engine.pressure == .none
    }

    /// Whether the engine is so far behind that a write would probably time out before it is applied.
    private func isEngineBehind(_ backlog: Backlog) -> Bool {
        switch engine.pressure {
        case .none: false
        case .slowdown: queue.bytes >= backlog.slowedBytesPerTick * (options.requestWaitTicks / 2)
        case .stall: true
        }
    }

    mutating func admit(_ proposal: Proposal, _ caller: Caller<WriteOutcome>, now: UInt64) {
        queue.admit(proposal, caller, deadline: now + UInt64(options.leaderWaitTicks))
    }

    // MARK: While expiry is overdue

    /// Delays a write that gives keys a TTL, or rejects it if too many are delayed.
    ///
    /// - Returns: false for any other write.
    mutating func throttle(
        _ proposal: Proposal, _ caller: Caller<WriteOutcome>, now: UInt64, _ replies: inout ReplyBatch
    ) -> Bool {
        guard case let keys = proposal.keysWithTTL, keys > 0 else { return false }
        let deadline = now + UInt64(options.leaderWaitTicks)
        let write = ExpiryThrottle.Write(proposal: proposal, caller: caller, keys: keys, deadline: deadline)
        if throttle.count >= options.maxWaitingWrites || !throttle.delay(write) {
            replies.append(.notApplied(.overloaded), to: caller)
        }
        return true
    }

    var hasDelayedWrites: Bool { throttle.count > 0 }

    /// Records that a clock entry expires this many deadlines, which makes room for delayed writes.
    mutating func noteExpiry(of deadlines: Int) { throttle.earn(for: deadlines) }

    mutating func releaseDelayedWrites(isOverdue: Bool, now: UInt64, _ replies: inout ReplyBatch) {
        while let write = throttle.popAdmitted(isOverdue: isOverdue) { admit(write.proposal, write.caller, now: now) }
        while let write = throttle.popExpired(at: now) { replies.append(.notApplied(.overloaded), to: write.caller) }
    }

    /// Replies to all writes, because the node is stopping or has failed.
    mutating func abandonAll(_ refusal: Refusal, _ replies: inout ReplyBatch) {
        queue.abandonProposed(after: 0, .stopping, &replies)
        while let write = throttle.popExpired(at: .max) { replies.append(.notApplied(refusal), to: write.caller) }
        queue.refuseAdmitted(refusal, &replies)
    }
}

extension Proposal {
    /// Whether this is a single key or range delete, which eventually frees space, lease upkeep, without which keys
    /// would be lost, or a token command, since revocation cannot wait.
    fileprivate var needsNoSpace: Bool {
        switch kind {
        case .command:
            return payload.getInteger(at: payload.readerIndex, as: UInt32.self) == 1
                && payload.getInteger(at: payload.readerIndex + Command.headerBytes, as: UInt8.self)
                    == Command.deleteKind
        case .transaction:
            guard let transaction = try? Transaction(from: payload), transaction.otherwise.isEmpty,
                transaction.then.count == 1
            else { return false }
            switch transaction.then[0] {
            case .delete, .deleteRange: return true
            case .put, .increment, .touch: return false
            }
        case .lease:
            if case .grant = try? LeaseCommand(from: payload) { return false }
            return true
        case .clock, .cleanup, .token: return true
        case .noOp, .configuration: return false
        }
    }
}
