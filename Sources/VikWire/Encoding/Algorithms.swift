/// The 64-bit Fowler–Noll–Vo hash, variant 1a. Its value for a prefix is a step towards its value for the whole.
public struct FNV1a {
    public var value: UInt64 = 0xcbf2_9ce4_8422_2325

    @inlinable public init(_ bytes: some Sequence<UInt8>) {
        for byte in bytes { combine(byte) }
    }

    @inlinable public mutating func combine(_ byte: UInt8) { value = (value ^ UInt64(byte)) &* 0x0000_0100_0000_01b3 }
}

extension RandomAccessCollection where Index == Int {
    /// Binary search: the position of the first element that satisfies `predicate`, or `endIndex`. All elements after
    /// that one must satisfy it too.
    @inlinable public func partitioningIndex(where predicate: (Element) -> Bool) -> Int {
        var low = startIndex
        var high = endIndex
        while low < high {
            let middle = (low + high) / 2
            if predicate(self[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}

/// The first formula that does not hold.
package func firstViolated(_ invariants: [(formula: String, holds: Bool)]) -> String? {
    invariants.first { !$0.holds }?.formula
}

extension Collection where Element: Comparable {
    package var isStrictlyAscending: Bool { zip(self, dropFirst()).allSatisfy(<) }
    package var isAscending: Bool { zip(self, dropFirst()).allSatisfy(<=) }
}
