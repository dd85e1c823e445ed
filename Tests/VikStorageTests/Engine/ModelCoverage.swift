/// Counts what happened while plans ran.
struct ModelCoverage {
    enum Counter: String, CaseIterable {
        case flushes
        case moves
        case merges = "merges finished"
        case parallelMerges = "merges divided into ranges"
        case deepLevels = "jobs with tables below level 1"
        case tombstonesDropped = "tombstones dropped"
        case level0Stalls = "writes held up by level 0"
        case memtableStalls = "writes held up by sealed memtables"
        case manifestsRenewed = "manifests renewed between two starts"
        case viewsRead = "views read later"
        case pastStates = "states read that only history tables have"
        case viewsReleased = "views released"
        case turns = "cursors that changed direction"
        case pages = "ranges cut into pages"
        case reversePages = "descending ranges cut into pages"
        case reopened = "engines reopened"
        case replayed = "entries applied again after a start"
        case fullDisks = "jobs refused by a full disk"
        case postponed = "merges postponed for lack of room"
        case sweepsCutShort = "sweeps interrupted"
        case reclaimed = "engines cleared by merges of tombstones"
        case leftAfterClearing = "engines with tables after all was deleted"
        case conditionsMet = "transactions whose conditions held"
        case conditionsFailed = "transactions whose conditions did not"
        case snapshots = "snapshots installed"
        case crashesInFlush = "crashes in a flush"
        case crashesInMerge = "crashes in a merge"
        case crashesInRenewal = "crashes while a manifest takes over"
        case crashesInRead = "crashes in a read"
        case crashesInInstall = "crashes while a snapshot is taken"
        case crashesInStart = "crashes in a start"
        case keptNone = "crashes that kept nothing unsynced"
        case keptSome = "crashes that kept some of it"
        case keptAll = "crashes that kept all of it"
    }

    private var counts: [Counter: Int] = [:]

    subscript(counter: Counter) -> Int {
        get { counts[counter, default: 0] }
        set { counts[counter] = newValue }
    }

    mutating func add(_ other: ModelCoverage) {
        counts.merge(other.counts, uniquingKeysWith: +)
    }

    /// Everything that never happened.
    var missing: [String] {
        Counter.allCases.filter { self[$0] == 0 }.map(\.rawValue)
    }

    var report: String {
        Counter.allCases.map { "  \($0.rawValue): \(self[$0])" }.joined(separator: "\n")
    }
}
