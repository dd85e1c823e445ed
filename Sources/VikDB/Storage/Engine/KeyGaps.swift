import NIOCore
import VikWire

/// Key ranges that contain no live user keys, only deleted keys that merges have not dropped yet. Range reads and range
/// deletes jump over these gaps, so each deleted key is scanned once rather than every time.
///
/// Gaps affect only how long an entry takes to apply, never its result. ``Engine/Writer`` maintains them. Range
/// deletes discover them, and reads point them out (``Engine/page(_:in:)``). Each view has the gaps that were known
/// when it was opened.
struct KeyGaps: Sendable {
    private struct Gap: Sendable {
        var start: [UInt8]
        /// The first key after the gap; empty if nothing follows.
        var end: [UInt8]
        /// Roughly how many cursor steps the gap saves.
        var steps: Int
    }

    private static let maxCount = 250
    /// Gaps are dropped after this many entries without a use, so that plain writes stop paying for them.
    private static let unusedEntries: Int = 100_000

    /// After stepping over this many deleted keys, a scan checks whether it is inside a known gap.
    let minSteps: Int
    /// In ascending order. No two overlap or touch.
    private var gaps: [Gap] = []
    private var usedAt: LogIndex = 0
    /// Whether there are changes that have not been published to readers.
    private var isChanged = false

    /// - Parameter minSteps: the default is never reached, which suits a one-off reader.
    init(minSteps: Int = .max) {
        self.minSteps = minSteps
    }

    var isEmpty: Bool { gaps.isEmpty }

    // MARK: Lookups

    /// Returns where to start looking for the first key in `[start, end)`, or nil if the range is known to be empty. An
    /// empty `end` means no upper bound.
    func beginning(of start: [UInt8], to end: [UInt8]) -> [UInt8]? {
        guard let next = start.withUnsafeBytes({ self.end(around: $0) }) else { return start }
        return next.isEmpty || !end.isEmpty && !next.precedes(end) ? nil : next
    }

    /// The end of the gap that contains `key`, which is empty if nothing follows; nil if `key` is not in a known gap.
    func end(around key: UnsafeRawBufferPointer) -> [UInt8]? {
        position(around: key).map { gaps[$0].end }
    }

    /// The start of the gap that contains `key`; nil if `key` is not in a known gap.
    func start(around key: UnsafeRawBufferPointer) -> [UInt8]? {
        position(around: key).map { gaps[$0].start }
    }

    // MARK: Updates

    /// Records that the gaps were needed at `index`.
    mutating func noteUse(at index: LogIndex) { usedAt = index }

    /// Returns the gaps to publish to readers, or nil if they have not changed.
    mutating func takeChanged() -> KeyGaps? {
        guard isChanged else { return nil }
        isChanged = false
        return self
    }

    /// Records that no key exists in `[start, end)`; an empty `end` means no upper bound.
    mutating func insert(from start: [UInt8], to end: [UInt8], steps: Int) {
        isChanged = true
        var first = start.withUnsafeBytes { count(notAfter: $0) }
        if first > 0, gaps[first - 1].end.isEmpty || !gaps[first - 1].end.precedes(start) { first -= 1 }
        var last = first
        var gap = Gap(start: start, end: end, steps: steps)
        while last < gaps.count, end.isEmpty || !end.precedes(gaps[last].start) {
            let known = gaps[last]
            if known.start.precedes(gap.start) { gap.start = known.start }
            if known.end.isEmpty || !gap.end.isEmpty && gap.end.precedes(known.end) { gap.end = known.end }
            gap.steps += known.steps
            last += 1
        }
        gaps.replaceSubrange(first..<last, with: CollectionOfOne(gap))
        forgetLeast()
    }

    /// Records that the keys put by `command` now exist.
    mutating func fill(by command: ByteBuffer, at index: LogIndex) {
        // The engine has applied it, so it decodes.
        _ = try? Command.forEachOperation(in: command) { _, key, value in
            if value != nil { fill(key, at: index) }
        }
    }

    /// Records that `key` now exists. The parts of its gap on either side remain empty.
    mutating func fill(_ key: UnsafeRawBufferPointer, at index: LogIndex) {
        guard index < usedAt + Self.unusedEntries else {
            gaps = []
            isChanged = true
            return
        }
        guard let position = position(around: key) else { return }
        isChanged = true
        let gap = gaps[position]
        let key = [UInt8](key)
        let next = key + [0]
        // The deleted keys may lie on either side.
        let steps = gap.steps / 2
        var sides: [Gap] = []
        if gap.start.precedes(key) { sides.append(Gap(start: gap.start, end: key, steps: steps)) }
        if gap.end.isEmpty || next.precedes(gap.end) { sides.append(Gap(start: next, end: gap.end, steps: steps)) }
        gaps.replaceSubrange(position...position, with: sides)
        forgetLeast()
    }

    /// Makes room by dropping the gaps that save the fewest steps.
    private mutating func forgetLeast() {
        guard gaps.count > Self.maxCount else { return }
        let limit = gaps.map(\.steps).sorted()[Self.maxCount / 4]
        gaps.removeAll { $0.steps <= limit }
    }

    private func position(around key: UnsafeRawBufferPointer) -> Int? {
        let position = count(notAfter: key) - 1
        guard position >= 0 else { return nil }
        let end = gaps[position].end
        return end.isEmpty || end.withUnsafeBytes { InternalKey.compareUserKeys(key, $0) < 0 } ? position : nil
    }

    /// How many gaps begin at `key` or before it.
    private func count(notAfter key: UnsafeRawBufferPointer) -> Int {
        gaps.partitioningIndex { $0.start.withUnsafeBytes { InternalKey.compareUserKeys($0, key) > 0 } }
    }
}
