import VikNode
import VikWire

extension RecoveryFacts {
    /// This machine's store.
    package struct Store {
        /// Whether an election at this store would count a voter.
        enum Vote {
            case counts
            /// Its log may end before the entry that records its store.
            case uncertain
            case ignored
        }

        /// Those that the tables and the log still have, oldest first; at least one.
        private let configurations: [IndexedConfiguration]
        package let member: MemberID
        package let last: LogPlace
        /// Known to be committed, or flushed.
        private let committed: LogIndex
        /// The entry before the log's first, if there is one, and the first entry of each term in the log.
        private let termStarts: [LogPlace]
        /// False if it is retired or quarantined, or its recovery was interrupted.
        package let canStart: Bool
        package let isQuarantined: Bool

        package init(
            _ configurations: [IndexedConfiguration], member: MemberID, last: LogPlace, committed: LogIndex,
            termStarts: [LogPlace], canStart: Bool, isQuarantined: Bool = false
        ) {
            self.configurations = configurations
            self.member = member
            self.last = last
            self.committed = committed
            self.termStarts = termStarts
            self.canStart = canStart && !isQuarantined
            self.isQuarantined = isQuarantined
        }

        /// The newest, committed or not.
        package var configuration: Configuration { configurations[configurations.count - 1].configuration }

        /// Whether ``configuration`` removes this store's member. The others may know that this is committed.
        var isBeingRemoved: Bool { configuration.member(member) == nil }

        /// The members of ``configuration``, and this store's own even if it is being removed.
        var members: [Member] {
            guard isBeingRemoved, var own = configurations.dropLast().last?.configuration.member(member) else {
                return configuration.members
            }
            // If it starts, it needs a majority of the others. If it cannot, they need one of all.
            if canStart { own.role = .learner }
            return configuration.members + [own]
        }

        /// Nil if the log no longer has that entry.
        private func term(at index: LogIndex) -> Term? { termStarts.last { $0.index <= index }?.term }

        /// Whether the two have different entries at some index. Within one history, terms never decrease.
        func conflicts(with archive: Archive) -> Bool {
            let entry = archive.last
            if archive.hasOtherEntries { return true }
            if entry.index > last.index { return entry.term < last.term }
            if let term = term(at: entry.index) { return term != entry.term }
            return entry.term > (termStarts.first ?? last).term
        }

        func contains(_ archive: Archive) -> Bool { last.index >= archive.last.index && !conflicts(with: archive) }

        /// Follows `RaftCore.recognizes` and `RaftCore.mayVote` (invariant 10).
        ///
        /// - Parameter end: the last entry of the voter's log.
        func vote(of voter: MemberID, store: StoreID, end: LogPlace) -> Vote {
            let records = configurations.reversed().prefix { $0.configuration.member(voter)?.store == store }
            guard let first = Array(records).last else { return .ignored }
            let isOldest = records.count == configurations.count
            // A later configuration proves that this one is committed.
            let isCounting = first.index <= committed || records.count > 1 || isOldest
            let holdsRecord = end.index >= first.index && end.term >= term(at: first.index) ?? 0
            // A voter whose log is as long may know more of it to be committed, and stand for election itself.
            if holdsRecord { return isCounting ? .counts : .uncertain }
            // An entry that this store has discarded may have recorded it too.
            return isOldest ? .uncertain : .ignored
        }
    }
}
