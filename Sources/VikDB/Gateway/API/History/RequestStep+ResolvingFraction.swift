import VikPlatform
import VikService
import VikWire

/// Turns a time with a fraction of a second into a state, or rejects it (invariant 51).
extension RequestStep {
    /// The most changes that a rejection names.
    private static let maxNamedChanges: Int = 8

    /// Continues with a point that the node can read: `point` itself, unless that lies within a second.
    ///
    /// - Parameter keys: the keys that the request concerns. If they changed in that second, it gets a 400.
    static func resolvingFraction(
        of point: HistoryPoint?, for keys: KeyRange, _ parameters: ReadParameters, _ context: RequestContext,
        then: @escaping Continuation<HistoryPoint?>
    ) throws(HTTPFailure) -> RequestStep {
        guard case .withinSecond(let second) = point else { return try then(point, context) }
        var changes = VersionQuery(keys, limit: context.limits.maxRangeLimit, maxBytes: context.limits.maxRangeBytes)
        changes.since = .time(second)
        changes.isPeriod = true
        changes.isKeysOnly = true
        changes.includesLifetimes = true
        let end: HistoryPoint = .time(second.adding(.seconds(1)))
        return search(changes, until: end, in: second, try context.readOptions(parameters, at: end), then: then)
    }

    /// Reads pages of `changes` until one has an item, or none is left.
    private static func search(
        _ changes: VersionQuery, until end: HistoryPoint, in second: UnixTime, _ options: ReadOptions,
        then: @escaping Continuation<HistoryPoint?>
    ) -> RequestStep {
        .read(.versions(changes, at: end), options) { read, context throws(HTTPFailure) in
            let page: VersionPage = read.value
            guard let start = page.since else { throw .unexpectedResult }
            guard page.items.isEmpty else { throw rejection(of: second, from: start, through: read.index, page) }
            guard let next = page.next else { return try then(.index(start), context) }
            var rest: VersionQuery = changes
            rest.since = .index(start)
            rest.keys.start = next.key
            rest.from = next.from
            return search(rest, until: .index(read.index), in: second, .stale, then: then)
        }
    }

    private static func rejection(
        of second: UnixTime, from start: LogIndex, through end: LogIndex, _ page: VersionPage
    ) -> HTTPFailure {
        let changes: [LogIndex] = Set(page.items.map { $0.change.touched ?? $0.change.version }).sorted()
        let isComplete: Bool = page.next == nil && changes.count <= maxNamedChanges
        let later: String =
            isComplete
            ? changes.map { "\($0)" }.joined(separator: " or ") + " for the state after that change"
            : "a later one up to \(end)"
        var failure: HTTPFailure = .malformed(
            "history knows times only to the second, and the keys changed within \(WallClock.text(of: second)); "
                + "use version \(start) for the start of that second, or \(later)")
        failure.candidates = [start] + (isComplete ? changes : [end])
        return failure
    }
}
