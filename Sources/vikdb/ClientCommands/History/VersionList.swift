import ArgumentParser

/// Some versions, as `-versions` takes them: `4711`, `4711-4720`, or several of those with commas between them.
package struct VersionList: Equatable, Sendable, CustomStringConvertible {
    /// In ascending order, with a gap between any two. There is at least one.
    private var ranges: [ClosedRange<UInt64>] = []

    package init(_ ranges: [ClosedRange<UInt64>]) {
        for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last = self.ranges.last, range.lowerBound - 1 <= last.upperBound {
                self.ranges[self.ranges.count - 1] = last.lowerBound...max(last.upperBound, range.upperBound)
            } else {
                self.ranges.append(range)
            }
        }
    }

    package init(_ versions: [UInt64]) { self.init(versions.map { $0...$0 }) }

    @Sendable package static func parse(_ text: String) throws -> VersionList {
        VersionList(
            try text.split(separator: ",", omittingEmptySubsequences: false).map { part in
                let ends: [UInt64] = part.split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
                    .map { UInt64($0) ?? 0 }
                guard let first = ends.first, let last = ends.last, first > 0, first <= last else {
                    throw ValidationError("expected versions such as 4711, 4711-4720 or 4711,4715")
                }
                return first...last
            })
    }

    var first: UInt64 { ranges[0].lowerBound }
    var last: UInt64 { ranges[ranges.count - 1].upperBound }

    package func contains(_ version: UInt64) -> Bool {
        var candidates: ArraySlice<ClosedRange<UInt64>> = ranges[...]
        while candidates.count > 1 {
            let middle: Int = candidates.startIndex + candidates.count / 2
            candidates = version < ranges[middle].lowerBound ? candidates[..<middle] : candidates[middle...]
        }
        return candidates.first?.contains(version) == true
    }

    package var description: String {
        ranges.map { $0.lowerBound == $0.upperBound ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound)" }
            .joined(separator: ",")
    }
}
