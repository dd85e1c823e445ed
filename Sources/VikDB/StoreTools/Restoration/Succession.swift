import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// How a new cluster takes over an old cluster's data: it has the same keys, a new cluster id, and a log that starts
/// far beyond anything the old cluster wrote. As a result, no version, entity tag or entry index is ever reused
/// ([reasons](../../../docs/decisions/0018-a-new-cluster-from-old-data.md)).
package enum Succession {
    /// 2026-01-01, in seconds since 1970.
    private static let epoch: UInt64 = 1_767_225_600
    /// Indexes allotted per second since the epoch. This exceeds the rate at which a cluster writes entries, even over
    /// years.
    private static let indexesPerSecond: UInt64 = 1 << 17
    /// The maximum random offset, four seconds' worth. Clusters created at the same time start at different indexes,
    /// while clusters created at different times stay in order.
    private static let spread = UInt64(WireLimits.minRestoreLeap)
    /// The minimum jump if the clock is wrong, and the maximum random amount added to that jump.
    private static let minLeap: UInt64 = WireLimits.minRestoredIndex.rawValue
    /// Indexes kept free for later successions, even if the clock is decades ahead.
    private static let reserve: UInt64 = 1 << 44
    /// The highest floor that an operator may request for new versions.
    package static let maxFloor = LogIndex(rawValue: MemberID.indexLimit - reserve)

    /// The index that a new cluster's log follows.
    ///
    /// The clock determines only how far to jump. It keeps all clusters with a common history in order, whichever of
    /// them the data comes from.
    ///
    /// - Parameters:
    ///   - last: the old cluster's last known index.
    ///   - floor: the result is above this index regardless of the clock. At most ``maxFloor``.
    ///   - time: the current time.
    /// - Returns: nil if there is no index left, which takes thousands of successions.
    package static func index(
        after last: LogIndex, above floor: LogIndex = 0, at time: UnixTime,
        using generator: inout some RandomNumberGenerator
    ) -> LogIndex? {
        let last = last.rawValue
        let secondsSinceEpoch = max(time.seconds, epoch) - epoch
        let (timed, isTooLate) = secondsSinceEpoch.multipliedReportingOverflow(by: indexesPerSecond)
        // A clock within hours of the epoch was never set.
        let plausible: Range<UInt64> = minLeap..<(MemberID.indexLimit - reserve)
        let isPlausible = !isTooLate && plausible.contains(timed)
        // No cluster writes fast enough to overtake the time-based index, but a newly created one may be ahead because
        // of its random offset.
        let start: UInt64
        if isPlausible, last < timed + 2 * spread {
            start = max(timed, last + spread)
        } else {
            start = last + minLeap + UInt64.random(in: 0..<minLeap, using: &generator)
        }
        let offset = UInt64.random(in: 1...spread, using: &generator)
        let index = max(start, floor.rawValue) + offset
        return index < MemberID.indexLimit ? LogIndex(rawValue: index) : nil
    }

    /// Hands a store to the cluster of `configuration`. Everything in the log must be applied and flushed.
    ///
    /// After a crash the store is either unchanged, or the next recovery resets its log.
    static func begin(
        _ configuration: Configuration, after position: FlushedPosition, at time: UnixTime, wasArchived: Bool = false,
        _ engine: Engine, _ log: LogStore
    ) throws(StorageError) {
        try engine.beginAnew(
            after: position, configuration: configuration.encoded(), at: time, wasArchived: wasArchived)
        try log.reset(toFollow: position.index, term: position.term)
    }
}
