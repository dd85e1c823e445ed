import FoundationEssentials
import VikClient

/// Finds the latest changes to some keys that an undo would take back, newest first.
///
/// A node lists changes by key, so this reads ever longer stretches of versions, going back from the present.
struct LatestChanges {
    /// What one version did to the keys.
    struct Change {
        let version: UInt64
        let differences: [VikClient.Difference]
        /// Those that an undo does not skip; at least one.
        let undoable: [VikClient.Difference]

        /// The write of the first key that can be taken back. All writes of a version have the same time and author.
        var firstWrite: VikClient.Revision { undoable[0].after }
    }

    /// A summary of what one version wrote, from which to decide whether to read it in full.
    private struct Candidate {
        let firstKey: VikBytes
        var lastKey: VikBytes
        let time: Date?
        let author: String?
        /// False only if each write is known to be skipped, or to have left its key's value as it was.
        var mayBeUndoable: Bool = false
        var deletes: Int = 0
    }

    /// Changes that are at most this far apart probably come from one command.
    static let burstSeconds: Double = 1

    /// Times are whole seconds, so a loop that takes just over a second for each change shows gaps of two.
    private static let maxSecondsWithinSeries: Double = 2
    /// A steady writer's series has no beginning, and the plan must not wait for it.
    private static let maxSeriesBytes: Int = 8 << 20
    /// The number of versions that are read first. Even with the largest entries, they fit in ``maxReadBytes``.
    private static let firstStretch: UInt64 = 16
    /// Each stretch is this many times as long as the one before.
    private static let growth: UInt64 = 8
    /// The search gives up after reading this much. Each change counts as at least ``bytesPerChange``.
    private static let maxReadBytes: Int = 256 << 20
    private static let bytesPerChange: Int = 256
    /// Each version of a range delete but the last has this many keys.
    static let keysPerRangeDelete: Int = 1_000
    /// Those versions follow each other at once, unless a request had to be retried.
    private static let maxTimeBetweenParts: Duration = .seconds(10)

    private let selection: HistoryFlags
    private let db: VikClient
    /// The state in which the search began.
    let index: UInt64
    /// The version at which history begins, or a later one if that keeps moving.
    private var oldest: UInt64
    /// The versions after this one have been read.
    private(set) var searchedAfter: UInt64
    /// The newest version that was read of each key, even if an undo skips it.
    private var lastWrites: [VikBytes: UInt64] = [:]
    private var stretch: UInt64 = firstStretch
    private var readBytes: Int = 0
    private var readLimit: Int = maxReadBytes
    /// The versions that have been read but not yet returned, oldest first.
    private var candidates: [(version: UInt64, candidate: Candidate)] = []

    init(_ selection: HistoryFlags, _ db: VikClient) async throws {
        self.selection = selection
        self.db = db
        let page = try await selection.firstPage(db)
        index = page.index
        oldest = page.oldest
        searchedAfter = page.index
    }

    /// The keys that were written after a version, the latest first, but those of lock queues last.
    func writes(after version: UInt64) -> [(key: VikBytes, version: UInt64)] {
        let writes = lastWrites.filter { $0.value > version }.sorted { $0.value > $1.value }
        let ordered = writes.filter { !$0.key.isInLockQueue } + writes.filter(\.key.isInLockQueue)
        return ordered.map { ($0.key, $0.value) }
    }

    /// Whether the search has stopped before the beginning of history.
    var hasGivenUp: Bool { readBytes >= readLimit }

    /// The newest change that has not been returned yet.
    ///
    /// - Parameter readsFurther: false to return only what is among the versions read so far.
    /// - Returns: nil if there are no more, or the search has reached its limit.
    mutating func next(readsFurther: Bool = true) async throws -> Change? {
        while true {
            while let (version, candidate) = candidates.popLast() {
                if let change = try await change(at: version, candidate) { return change }
            }
            guard readsFurther, try await readFurther() else { return nil }
        }
    }

    /// Looks for earlier *parts* of a range delete. A large one takes several versions, of which all but the last are
    /// *full*: they delete exactly ``keysPerRangeDelete`` keys. The search itself does not advance.
    ///
    /// - Parameter change: the change that ``next(readsFurther:)`` has just returned.
    /// - Returns: the versions of the earlier parts, and the number of their keys; nil unless one of them, or the
    ///   change, is full.
    func earlierPartsOfDelete(endingWith change: Change) async -> (versions: [UInt64], keys: Int)? {
        var search = self
        var laterTime = change.firstWrite.time ?? .distantFuture
        var hasFullPart = change.differences.count == Self.keysPerRangeDelete
        var parts: [UInt64] = []
        var keyCount = 0
        while let (version, candidate) = await search.nextCandidate() {
            guard let time = candidate.time else { break }
            let gapSeconds = laterTime.timeIntervalSince(time)
            guard Duration.seconds(gapSeconds) <= Self.maxTimeBetweenParts else { break }
            // Other clients may have written between the parts.
            guard candidate.deletes > 0, candidate.author == change.firstWrite.author else { continue }
            let isFull = candidate.deletes == Self.keysPerRangeDelete
            // The first part seems shorter if the delete began outside the selected keys.
            if isFull || gapSeconds <= Self.burstSeconds {
                parts.append(version)
                keyCount += candidate.deletes
            }
            guard isFull else { break }
            hasFullPart = true
            laterTime = time
        }
        guard hasFullPart, !parts.isEmpty else { return nil }
        return (parts, keyCount)
    }

    /// Follows one author's changes back until there is a pause, since an import or a shell's loop takes many versions.
    /// The search itself does not advance.
    ///
    /// - Returns: their versions, their number including `change`, and whether the series began with the first.
    func series(endingWith change: Change) async -> (versions: VersionList, count: Int, isWhole: Bool) {
        var search = self
        var laterTime = change.firstWrite.time ?? .distantFuture
        var ranges: [ClosedRange<UInt64>] = [change.version...change.version]
        var isAfterOtherAuthor: Bool = false
        var count = 1
        search.readLimit = readBytes + Self.maxSeriesBytes
        while let (version, candidate) = await search.nextCandidate() {
            guard let time = candidate.time, laterTime.timeIntervalSince(time) <= Self.maxSecondsWithinSeries else {
                return (VersionList(ranges), count, isWhole: true)
            }
            guard candidate.author == change.firstWrite.author else {
                isAfterOtherAuthor = true
                continue
            }
            let last: UInt64 = exchange(&isAfterOtherAuthor, with: false) ? version : ranges.removeLast().upperBound
            ranges.append(version...last)
            laterTime = time
            count += 1
        }
        return (VersionList(ranges), count, isWhole: await search.hasReadPause(before: laterTime))
    }

    /// Whether the versions that were read include the seconds before `time`.
    private func hasReadPause(before time: Date) async -> Bool {
        if searchedAfter == 0 { return true }
        let start = VikClient.Point.time(time.addingTimeInterval(-Self.maxSecondsWithinSeries))
        var pages = try? selection.revisions(db, since: start).keysOnly().pageSize(1).makeAsyncIterator()
        guard let since = try? await pages?.nextPage()?.since else { return false }
        return since >= searchedAfter
    }

    /// The next older candidate; nil if there is none, or reading fails.
    private mutating func nextCandidate() async -> (version: UInt64, candidate: Candidate)? {
        while candidates.isEmpty {
            guard let mayHaveMore = try? await readFurther(), mayHaveMore else { break }
        }
        return candidates.popLast()
    }

    /// Tries to read the next older stretch into ``candidates``.
    ///
    /// - Returns: false at the beginning of history, and at the limit of the search.
    private mutating func readFurther() async throws -> Bool {
        guard searchedAfter > oldest, !hasGivenUp else { return false }
        do {
            try await readStretch()
        } catch let error as VikError where error.code == .gone {
            // The beginning of history has moved, and will again, so keep some distance from it.
            let current = try await selection.firstPage(db).oldest
            let moved: UInt64 = current > oldest ? current - oldest : 0
            oldest = current + max(moved, 1)
        }
        return true
    }

    /// Up to `count` of the next changes. This is only advice, so an error just ends the list.
    mutating func prefix(_ count: Int, readsFurther: Bool = true) async -> [Change] {
        var changes: [Change] = []
        while changes.count < count, let change = try? await next(readsFurther: readsFurther) { changes.append(change) }
        return changes
    }

    /// Replaces ``candidates`` with those of the stretch before ``searchedAfter``, unless the search gives up first.
    private mutating func readStretch() async throws {
        let since = searchedAfter - min(stretch, searchedAfter - oldest)
        var found: [UInt64: Candidate] = [:]
        // Tells a new lock from a permanent key that got a lifetime, without a request for each.
        var atStart: [VikBytes: VikClient.Revision?] = [:]
        let differences = try selection.differences(db, since: .version(since)).until(.version(searchedAfter))
        for try await difference in differences.keysOnly() {
            atStart[difference.key] = .some(difference.before)
            readBytes += Self.bytesPerChange
            if hasGivenUp { return }
        }
        var newestOfKey: VikClient.Revision?
        func note(_ change: VikClient.Revision, replacing before: VikClient.Revision?) {
            // A key without a difference began the stretch as it ended it.
            let start = atStart[change.key] ?? newestOfKey
            let isSkipped = UndoAction(from: before ?? start, to: change) == .skip
            let mayChangeState = before == nil || before?.value != change.value || before?.expires != change.expires
            var candidate =
                found[change.index]
                ?? Candidate(firstKey: change.key, lastKey: change.key, time: change.time, author: change.author)
            if change.value == nil { candidate.deletes += 1 }
            candidate.lastKey = change.key
            if mayChangeState, !isSkipped { candidate.mayBeUndoable = true }
            found[change.index] = candidate
        }
        // The node lists revisions by key, newest first. So each is noted only once the next has arrived, which is the
        // one that it replaced if it has the same key.
        var later: VikClient.Revision?
        let revisions = try selection.revisions(db, since: .version(since)).until(.version(searchedAfter))
        for try await change in revisions {
            if let later { note(later, replacing: later.key == change.key ? change : nil) }
            if later?.key != change.key { newestOfKey = change }
            later = change
            lastWrites[change.key] = lastWrites[change.key] ?? change.index
            readBytes += max(Self.bytesPerChange, change.value?.data.count ?? 0)
            if hasGivenUp { return }
        }
        if let later { note(later, replacing: nil) }
        candidates = found.filter(\.value.mayBeUndoable).map { (version: $0.key, candidate: $0.value) }
        candidates.sort { $0.version < $1.version }
        searchedAfter = since
        // The minimum keeps the product from overflowing.
        stretch = min(stretch, .max / Self.growth) * Self.growth
        StandardError.writeProgress("vikdb undo: searching, back to version \(searchedAfter)")
    }

    /// Reads what a version did to the selected keys; nil if an undo would skip all of them.
    private func change(at version: UInt64, _ candidate: Candidate) async throws -> Change? {
        let since = VikClient.Point.version(version - 1)
        // All keys of the version lie between these two, so they have the prefix that these share. The selection is one
        // key or one prefix and includes both, so the shared prefix reaches no key outside it.
        let shared = zip(candidate.firstKey.data, candidate.lastKey.data).prefix { $0 == $1 }.map(\.0)
        let scan =
            candidate.firstKey == candidate.lastKey
            ? db.differences(of: candidate.firstKey, since: since) : db.differences(prefix: Data(shared), since: since)
        var differences: [VikClient.Difference] = []
        for try await difference in selection.withLifetimes(scan).until(.version(version)) {
            differences.append(difference)
        }
        let undoable = differences.filter { UndoAction($0) != .skip }
        return undoable.isEmpty ? nil : Change(version: version, differences: differences, undoable: undoable)
    }
}
