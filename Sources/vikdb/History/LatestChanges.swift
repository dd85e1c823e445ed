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
    }

    /// The keys of a version that may be a change.
    private struct Candidate {
        let firstKey: VikBytes
        var lastKey: VikBytes
        let time: Date?
        /// Whether the list has shown a change that an undo would take back, or has not shown what one replaced.
        var mayBeUndoable: Bool = false
        var deletes: Int = 0
    }

    /// Even with the largest entries, this many fit in ``maxReadBytes``.
    private static let firstStretch: UInt64 = 16
    private static let growth: UInt64 = 8
    /// The search gives up after reading this much. Each change counts as at least ``bytesPerChange``.
    private static let maxReadBytes: Int = 256 << 20
    private static let bytesPerChange: Int = 256
    /// Each version of a range delete but the last has this many keys.
    private static let keysPerRangeDelete: Int = 1_000
    /// Those versions follow each other at once, unless a request had to be retried.
    private static let maxSecondsBetweenParts: Double = 10

    private let selection: HistoryFlags
    private let db: VikClient
    /// The state in which the search began.
    let index: UInt64
    private var oldest: UInt64
    /// The versions after this one have been read.
    private(set) var searchedAfter: UInt64
    private var stretch: UInt64 = firstStretch
    private var readBytes: Int = 0
    /// Oldest first.
    private var candidates: [(version: UInt64, candidate: Candidate)] = []

    init(_ selection: HistoryFlags, _ db: VikClient) async throws {
        self.selection = selection
        self.db = db
        let page = try await Self.firstPage(selection, db)
        index = page.index
        oldest = page.oldest
        searchedAfter = page.index
    }

    private static func firstPage(_ selection: HistoryFlags, _ db: VikClient) async throws
        -> VikClient.HistoryPage<VikClient.Revision>
    {
        var pages = try selection.revisions(db, since: nil).keysOnly().pageSize(1).makeAsyncIterator()
        guard let page = try await pages.nextPage() else { throw VikError.unexpectedResponse() }
        return page
    }

    /// Whether the search has stopped before the beginning of history.
    var hasGivenUp: Bool { readBytes >= Self.maxReadBytes }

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

    /// The earlier versions of the range delete that the change last returned may belong to.
    ///
    /// - Returns: the first of them, and their number of keys; nil unless one of them, or the change, is a full part.
    func earlierPartsOfDelete(endingWith change: Change) async -> (first: UInt64, keys: Int)? {
        var search = self
        var later = change.undoable[0].after.time ?? .distantFuture
        var hasFullPart = change.differences.count == Self.keysPerRangeDelete
        var parts: (first: UInt64, keys: Int)?
        while let (version, candidate) = await search.nextCandidate(), let time = candidate.time,
            later.timeIntervalSince(time) <= Self.maxSecondsBetweenParts
        {
            // Other clients may have written between the parts.
            guard candidate.deletes > 0 else { continue }
            let isFull = candidate.deletes == Self.keysPerRangeDelete
            // The first part is shorter if it began outside these keys.
            if isFull || later.timeIntervalSince(time) <= 1 {
                parts = (version, (parts?.keys ?? 0) + candidate.deletes)
            }
            guard isFull else { break }
            hasFullPart = true
            later = time
        }
        return hasFullPart ? parts : nil
    }

    private mutating func nextCandidate() async -> (version: UInt64, candidate: Candidate)? {
        while candidates.isEmpty, (try? await readFurther()) == true {}
        return candidates.popLast()
    }

    /// - Returns: false at the beginning of history, and at the limit of the search.
    private mutating func readFurther() async throws -> Bool {
        guard searchedAfter > oldest, !hasGivenUp else { return false }
        do {
            try await readStretch()
        } catch let error as VikError where error.code == .gone {
            // The beginning of history has moved, and will again, so keep some distance from it.
            let current = try await Self.firstPage(selection, db).oldest
            oldest = current + max(current - min(current, oldest), 1)
        }
        return true
    }

    /// The next few. This is only advice, so an error just ends the list.
    mutating func prefix(_ count: Int, readsFurther: Bool = true) async -> [Change] {
        var changes: [Change] = []
        while changes.count < count, let change = try? await next(readsFurther: readsFurther) { changes.append(change) }
        return changes
    }

    private mutating func readStretch() async throws {
        let since = searchedAfter - min(stretch, searchedAfter - oldest)
        var found: [UInt64: Candidate] = [:]
        func note(_ change: VikClient.Revision, replacing before: VikClient.Revision?) {
            let isSkipped = UndoAction.skips(change) || before?.expires == true
            let mayBeUndoable = !isSkipped && (before == nil || before?.value != change.value)
            var candidate =
                found[change.version] ?? Candidate(firstKey: change.key, lastKey: change.key, time: change.time)
            if change.value == nil { candidate.deletes += 1 }
            candidate.lastKey = change.key
            candidate.mayBeUndoable = candidate.mayBeUndoable || mayBeUndoable
            found[change.version] = candidate
        }
        var later: VikClient.Revision?
        for try await change in try selection.revisions(db, since: .version(since)).until(.version(searchedAfter)) {
            if let later { note(later, replacing: later.key == change.key ? change : nil) }
            later = change
            readBytes += max(Self.bytesPerChange, change.value?.data.count ?? 0)
            if hasGivenUp { return }
        }
        if let later { note(later, replacing: nil) }
        candidates = found.filter(\.value.mayBeUndoable).map { ($0, $1) }.sorted { $0.version < $1.version }
        searchedAfter = since
        stretch = min(stretch, .max / Self.growth) * Self.growth
        StandardError.writeProgress("vikdb undo: searching, back to version \(searchedAfter)")
    }

    private func change(at version: UInt64, _ candidate: Candidate) async throws -> Change? {
        let since = VikClient.Point.version(version - 1)
        let shared = zip(candidate.firstKey.data, candidate.lastKey.data).prefix { $0 == $1 }.map(\.0)
        let scan =
            candidate.firstKey == candidate.lastKey
            ? db.differences(of: candidate.firstKey, since: since) : db.differences(prefix: Data(shared), since: since)
        var differences: [VikClient.Difference] = []
        for try await difference in scan.until(.version(version)) { differences.append(difference) }
        let undoable = differences.filter { UndoAction($0) != .skip }
        return undoable.isEmpty ? nil : Change(version: version, differences: differences, undoable: undoable)
    }
}
