import DequeModule
import VikPlatform
import VikWire

/// The read indexes that a leader confirms with rounds of heartbeats (dissertation §6.4). A round is shared by all
/// reads that arrived before it.
///
/// Rounds overlap, so that a read between distant nodes does not wait a round trip for the previous one.
struct ReadRounds {
    /// Proves, once a majority has answered, that this node still led when the round began.
    struct Round {
        let number: UInt64
        /// The commit index when the round began.
        let index: LogIndex
        let reads: [Read]
    }

    /// A member that waits for a read index, this node included.
    struct Read {
        let member: MemberID
        let context: UInt64
    }

    private var inFlight: Deque<Round> = []
    /// The number of the newest round; 0 if none has begun.
    private(set) var newest: UInt64 = 0
    private var pacer = ReadPacer()
    /// The reads that the next round will confirm.
    private var waiting: [Read] = []

    var oldest: Round? { inFlight.first }

    func canBegin(at now: NodeInstant) -> Bool {
        guard !waiting.isEmpty else { return false }
        return inFlight.isEmpty || pacer.mayOverlap(inFlight: inFlight.count, at: now)
    }

    /// A reply also confirms earlier requests, so each request replaces that member's previous one.
    mutating func add(_ read: Read) {
        waiting.removeAll { $0.member == read.member }
        waiting.append(read)
    }

    /// - Returns: the reads of the new round.
    mutating func begin(index: LogIndex, at now: NodeInstant) -> [Read] {
        let reads = exchange(&waiting, with: [])
        newest += 1
        pacer.begin(round: newest, at: now)
        inFlight.append(Round(number: newest, index: index, reads: reads))
        return reads
    }

    mutating func finishOldest(at now: NodeInstant) {
        let finished = inFlight.removeFirst()
        pacer.finish(through: finished.number, at: now)
    }
}
