import Testing
import VikNode
import VikPlatform
import VikWire

/// What the cluster's clock counts.
@Suite struct ClusterClockTests {
    private static let second: UInt64 = 1_000_000_000

    /// Runs a leader in turns of 10 ms each.
    private static func lead(_ time: inout Timekeeper, from start: UInt64, seconds: UInt64, isServing: Bool) {
        for now in stride(from: start, through: start + seconds * second, by: 10_000_000) {
            _ = time.count(to: MonotonicInstant(nanoseconds: now), in: 7, isServing: isServing)
        }
    }

    /// Leases cannot be renewed without a majority, so they must not expire then, or while the machine sleeps.
    @Test func clusterClockAdvancesOnlyWhileLeasesCanBeRenewed() {
        var time = Timekeeper()
        Self.lead(&time, from: 0, seconds: 10, isServing: true)
        #expect(9_900...10_000 ~= time.served.milliseconds)
        Self.lead(&time, from: 10 * Self.second, seconds: 60, isServing: false)
        #expect(9_900...10_010 ~= time.served.milliseconds)
        Self.lead(&time, from: 3_600 * Self.second, seconds: 1, isServing: true)
        #expect(10_880...11_110 ~= time.served.milliseconds)
        // A new leadership term starts from scratch.
        _ = time.count(to: MonotonicInstant(nanoseconds: 3_602 * Self.second), in: 8, isServing: true)
        #expect(time.served == .zero)
    }
}
