/// The keys that begin with any of several prefixes, along with the queues of the locks among them.
///
/// The keys of a queue (``LockQueueKeys``) count as the lock's key, so that the right to take a lock includes the right
/// to wait for it.
package struct PrefixSet: Equatable, Sendable {
    /// In ascending order, with a gap between any two.
    private let ranges: [KeyRange]

    init(_ prefixes: [[UInt8]]) {
        ranges = prefixes.sorted { $0.lexicographicallyPrecedes($1) }.reduce(into: []) { ranges, prefix in
            let range = KeyRange(prefix: prefix)
            guard let last = ranges.last, last.end.isEmpty || !last.end.lexicographicallyPrecedes(prefix) else {
                return ranges.append(range)
            }
            if !last.reaches(range.end) { ranges[ranges.count - 1].end = range.end }
        }
    }

    package var isEmpty: Bool { ranges.isEmpty }

    package func contains(_ key: [UInt8]) -> Bool { key.withUnsafeBytes { contains($0) } }

    /// Not generic, because other modules could not specialize it, and every request calls it.
    package func contains(_ key: UnsafeRawBufferPointer) -> Bool {
        range(around: key) != nil || LockQueueKeys.queue(of: Array(key)).flatMap { range(around: $0.lock) } != nil
    }

    /// Whether the set has every key of `keys`.
    package func covers(_ keys: KeyRange) -> Bool {
        if !keys.end.isEmpty, !keys.start.lexicographicallyPrecedes(keys.end) { return true }
        if range(around: keys.start)?.reaches(keys.end) == true { return true }
        guard let (prefix, lock) = LockQueueKeys.queue(of: keys.start) else { return false }
        return KeyRange(prefix: Array(prefix)).reaches(keys.end) && range(around: lock) != nil
    }

    private func range(around key: some RandomAccessCollection<UInt8>) -> KeyRange? {
        let low = ranges.partitioningIndex { key.lexicographicallyPrecedes($0.start) }
        guard low > 0, ranges[low - 1].end.isEmpty || key.lexicographicallyPrecedes(ranges[low - 1].end) else {
            return nil
        }
        return ranges[low - 1]
    }
}

extension KeyRange {
    /// Whether it ends no earlier than a range with this end.
    fileprivate func reaches(_ other: [UInt8]) -> Bool {
        end.isEmpty || !other.isEmpty && !end.lexicographicallyPrecedes(other)
    }
}
