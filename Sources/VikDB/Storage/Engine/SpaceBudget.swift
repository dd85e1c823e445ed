/// Divides the disk reserve among the work that must continue on a full disk (invariant 47).
///
/// Client writes stop when less than the reserve is free. Every other consumer stops at a floor of its own, and leaves
/// the rest to work that is more urgent. Flushes and lease renewals have no floor.
package struct SpaceBudget: Equatable, Sendable {
    package let reserve: UInt64

    package init(reserve: UInt64) {
        self.reserve = reserve
    }

    /// Merges into the next level may need as much space as their input takes.
    package var mergeFloor: UInt64 { reserve / 4 }
    /// Rewrites free more than they write, so below their floor they may still use a quarter of what is left.
    package var rewriteFloor: UInt64 { reserve / 16 }
    /// Below the floor of rewrites, so that no delete is rejected while one holds its input and its output.
    package var deleteFloor: UInt64 { reserve / 32 }
    /// The same, for a member that reports its free space in whole percent.
    package static let deleteFloorPercent: UInt8 = 100 / 32
    /// On a full disk, the size of a new log segment, and the growth of the log between two flushes.
    package var segmentBytes: UInt64 { reserve / 64 }

    /// How much clients may write to a full disk before a sweep has reclaimed space for it.
    package func unsweptBytes(free: UInt64) -> UInt64 { max(reserve / 16, min(free, reserve) / 4) }
}
