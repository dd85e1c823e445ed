import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// Keeps a leader's entries from a follower until both are known to have one history, or that cannot be told
/// (invariant 62). It does no I/O.
struct HistoryComparison {
    struct Pending {
        let leader: MemberID
        let store: StoreID
        let term: Term
        let request: LabelRequest
        /// When to send the request next; nil once the leader has replied.
        var asksAt: NodeInstant?
        var leadersLabel: EntryLabel?
        fileprivate(set) var held: [Message]
    }

    /// A leader sends few messages before its first reply, and repeats any that are dropped.
    private static let maxHeld: Int = 16

    private var settled: (leader: MemberID, term: Term)?
    var pending: Pending?

    /// Whether this message could bring entries, or let a read see those that this node has.
    func mustWait(_ message: Message, from member: MemberID) -> Bool {
        switch message {
        case .append, .snapshotOffer, .readIndexReply: settled.map { $0 != (member, message.term) } ?? true
        default: false
        }
    }

    /// - Parameter request: used if this message begins a comparison.
    mutating func hold(_ message: Message, from member: MemberID, store: StoreID, _ request: LabelRequest) {
        guard let current = pending, (current.leader, current.store, current.term) == (member, store, message.term)
        else {
            guard message.term >= pending?.term ?? 0 else { return }
            pending = Pending(
                leader: member, store: store, term: message.term, request: request, asksAt: .start, held: [message])
            return
        }
        if current.held.count < Self.maxHeld { pending?.held.append(message) }
    }

    mutating func settle(with leader: MemberID, in term: Term) {
        settled = (leader, term)
    }

    /// A new connection may come from a new process, which may lead in the same term on another disk.
    mutating func noteConnection(from member: MemberID) {
        if settled?.leader == member { settled = nil }
        if pending?.leader == member { pending = nil }
    }
}

/// The lookups of labels that this node makes for itself and for followers. Each waits until the node has replayed its
/// log that far, and is given up if nothing moves.
struct LabelLookups {
    private struct Lookup {
        let request: LabelRequest
        var since: NodeInstant
        var hasBegun: Bool = false
    }

    /// What was known to be committed when the node started.
    private(set) var replayEnd: LogIndex
    /// By the member that has asked.
    private var lookups: [MemberID: Lookup] = [:]
    /// One job for each, so that none pile up behind a lane that hangs.
    private var running: Set<MemberID> = []
    private var applied: LogIndex = 0

    init(replayEnd: LogIndex) {
        self.replayEnd = replayEnd
    }

    var isEmpty: Bool { lookups.isEmpty }

    /// The node can apply no further.
    mutating func endReplay(at index: LogIndex) { replayEnd = min(replayEnd, index) }

    mutating func add(_ request: LabelRequest, for member: MemberID, now: NodeInstant) {
        if lookups[member]?.request != request { lookups[member] = Lookup(request: request, since: now) }
    }

    /// - Returns: the lookups to begin now, and those that have stalled.
    mutating func advance(applied: LogIndex, now: NodeInstant, patience: NodeDuration) -> (
        due: [(MemberID, LabelRequest)], stalled: [(MemberID, LabelRequest)]
    ) {
        let hasProgressed: Bool = applied != self.applied
        self.applied = applied
        var due: [(MemberID, LabelRequest)] = []
        var stalled: [(MemberID, LabelRequest)] = []
        for (member, lookup) in lookups.sorted(by: { $0.key < $1.key }) {
            let isReplaying: Bool = applied < min(lookup.request.index, replayEnd)
            if !isReplaying, !lookup.hasBegun, running.insert(member).inserted {
                lookups[member] = Lookup(request: lookup.request, since: now, hasBegun: true)
                due.append((member, lookup.request))
            } else if isReplaying, hasProgressed {
                lookups[member]?.since = now
            } else if now - lookup.since >= patience {
                lookups[member] = nil
                stalled.append((member, lookup.request))
            }
        }
        return (due, stalled)
    }

    /// - Returns: whether the result is still wanted.
    mutating func finish(_ id: UInt64, for member: MemberID) -> Bool {
        running.remove(member)
        guard lookups[member]?.request.id == id else { return false }
        lookups[member] = nil
        return true
    }
}

extension EngineView {
    /// The label of an entry, or of the last one if this view ends earlier; nil if it has none that is final.
    func label(through entry: LogIndex) throws(StorageError) -> EntryLabel? {
        // At lower levels, a new label may change earlier ones.
        guard let stored = try storedConfiguration(),
            let configuration = try? Configuration(from: ByteBuffer(bytes: stored.bytes)),
            configuration.level >= .labelRuns
        else { return nil }
        let entry: LogIndex = min(entry, index)
        var timeline = try HistoryTimeline(self)
        return try timeline.label(of: entry).map { EntryLabel(entry: entry, labelIndex: $0.index, time: $0.time) }
    }
}
