import VikWire

/// Finds the longest run of pauses that a page's cursor makes without meeting a live key.
struct GapFinder {
    private struct Run {
        /// Where the scan entered it, and where it paused last.
        let first: [UInt8]
        var last: [UInt8] = []
        var pauses: Int = 0
        /// The number of keys that the page had found before it.
        let found: Int
    }

    /// Shorter runs are cheap to cross, and not worth making every put look at the gaps.
    private static let minPauses: Int = 16

    private let isDescending: Bool
    private let start: [UInt8]
    private var current: Run?
    private var longest: Run?

    init(_ query: RangeQuery) {
        isDescending = query.isDescending
        start = query.start
    }

    /// - Parameter found: the number of keys in the page so far.
    mutating func notePause(at key: UnsafeRawBufferPointer, found: Int) {
        let key = [UInt8](key)
        if current?.found != found {
            current = Run(first: found == 0 && !isDescending ? start : key, found: found)
        }
        current?.last = key
        current?.pauses += 1
        if let current, current.pauses >= max(Self.minPauses, longest?.pauses ?? 0) { longest = current }
    }

    /// Nil if no run is long enough. The range has both bounds.
    var longestRun: KeyRange? {
        guard let run = longest else { return nil }
        return isDescending ? KeyRange(start: run.last, end: run.first) : KeyRange(start: run.first, end: run.last)
    }
}
