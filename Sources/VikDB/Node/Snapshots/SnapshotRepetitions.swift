import VikWire

/// Members that have received a snapshot and not caught up with the log since.
///
/// If one of them needs another snapshot, the log outran the last one: it discarded the entries that the member needed
/// next, and would do so again. A higher rate alone does not help if the link or a disk is slow. Keeping more of the
/// log alone does not help if the log grows faster than the configured rate. So each repetition in a row doubles both,
/// up to a limit. That costs less than sending the whole state again and again.
struct SnapshotRepetitions {
    /// At most 64 times the rate and the size of the log.
    static let maxDoublings = 6

    private struct CatchingUp {
        /// The member has caught up once it has this entry, the last one when its snapshot was installed.
        var goal: LogIndex
        /// Whether its last snapshot was installed. A transfer that failed was not outrun.
        var isInstalled = true
        var repetitions = 0
        /// The size of the log at the first repetition, which was too small.
        var outrunBytes: UInt64 = 0

        var doublings: Int { min(repetitions, maxDoublings) }
    }

    private var members: [MemberID: CatchingUp] = [:]

    var isEmpty: Bool { members.isEmpty }

    /// The snapshot of `member` is installed; the log ends with `last`.
    mutating func installed(at member: MemberID, last: LogIndex) {
        members[member, default: CatchingUp(goal: last)].goal = last
        members[member]!.isInstalled = true
    }

    /// Records that `member` needs a snapshot while the log has `logBytes`.
    ///
    /// - Returns: the number of consecutive repetitions; nil if this is not a repetition.
    mutating func needed(by member: MemberID, logBytes: UInt64) -> Int? {
        guard let before = members[member], before.isInstalled else { return nil }
        members[member]!.isInstalled = false
        if before.repetitions == 0 { members[member]!.outrunBytes = logBytes }
        members[member]!.repetitions += 1
        return before.repetitions + 1
    }

    /// Forgets members that have caught up or are gone.
    mutating func forget(_ hasCaughtUp: (_ member: MemberID, _ goal: LogIndex) -> Bool) {
        guard !members.isEmpty else { return }
        members = members.filter { !hasCaughtUp($0.key, $0.value.goal) }
    }

    /// How many times to double the snapshot rate for `member`.
    func doublings(for member: MemberID) -> Int { members[member]?.doublings ?? 0 }

    /// The size up to which the log keeps what `member` needs; nil if the usual limit applies.
    func logBytesKept(for member: MemberID, beyond maxBytes: UInt64) -> UInt64? {
        guard let member = members[member], member.repetitions > 0 else { return nil }
        let insufficientBytes = max(maxBytes, member.outrunBytes)
        // The cap keeps the doublings from overflowing.
        let cappedBytes = min(insufficientBytes, UInt64.max >> Self.maxDoublings)
        return cappedBytes << member.doublings
    }
}
