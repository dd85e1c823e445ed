import NIOCore
import Testing
import VikTransport

@Suite struct AcknowledgementTimeoutTests {
    /// A sample of the connection, at the given time in milliseconds.
    private typealias Look = (at: Int64, unacknowledged: UInt32, probes: UInt32, lastAcknowledgement: Int64)

    /// When the connection is abandoned, if ever.
    private static func overdue(_ looks: [Look], limit: Int64 = 5_000) -> Int64? {
        var watch = AcknowledgementWatch(limit: .milliseconds(limit))
        let start = NIODeadline.uptimeNanoseconds(1 << 50)
        for look in looks {
            let figures = AcknowledgementWatch.Figures(
                unacknowledged: look.unacknowledged, unansweredProbes: look.probes,
                sinceAcknowledgement: .milliseconds(look.at - look.lastAcknowledgement))
            if watch.isOverdue(figures, now: start + .milliseconds(look.at)) { return look.at }
        }
        return nil
    }

    private static func everyHalfSecond(to end: Int64, _ look: (Int64) -> Look) -> [Look] {
        stride(from: 0, through: end, by: 500).map(look)
    }

    @Test func unacknowledgedBytesTimeOutAtTheLimit() {
        #expect(Self.overdue(Self.everyHalfSecond(to: 20_000) { ($0, 3, 0, 0) }) == 5_000)
    }

    @Test func unacknowledgedProbeTimesOutAtTheLimit() {
        #expect(Self.overdue(Self.everyHalfSecond(to: 30_000) { ($0, 0, $0 > 10_000 ? 1 : 0, 0) }) == 15_500)
    }

    /// Nothing was outstanding while it was idle, however old the last acknowledgement is.
    @Test func idleTimeDoesNotCountTowardTheTimeout() {
        let looks: [Look] = [(0, 0, 0, -600_000), (500, 1, 0, -600_000), (1_000, 0, 0, 501)]
        #expect(Self.overdue(looks) == nil)
        #expect(Self.overdue(Self.everyHalfSecond(to: 20_000) { ($0, $0 > 0 ? 1 : 0, 0, -600_000) }) == 5_500)
    }

    /// Data is in flight at every sample, and all of it arrives.
    @Test func busyConnectionTimesOutOnlyAfterAcknowledgementsStop() {
        #expect(Self.overdue(Self.everyHalfSecond(to: 600_000) { ($0, 9, 0, $0 - 40) }) == nil)
        #expect(Self.overdue(Self.everyHalfSecond(to: 60_000) { ($0, 9, 0, min($0, 9_800)) }) == 15_000)
    }

    /// A peer that has stopped reading, but responds to window probes.
    @Test func peerThatAcknowledgesWindowProbesDoesNotTimeOut() {
        #expect(Self.overdue(Self.everyHalfSecond(to: 600_000) { ($0, 0, $0 % 2_000 == 0 ? 1 : 0, $0 - 100) }) == nil)
    }

    /// The node was paused: what the kernel then reports is treated as no older than the sample.
    @Test func pauseOfAnIdleNodeDoesNotCountTowardTheTimeout() {
        #expect(Self.overdue([(0, 0, 0, 0), (3_600_000, 2, 7, 1_000), (3_600_500, 0, 0, 3_600_100)]) == nil)
    }

    /// Data outstanding before the pause was acknowledged during it; data outstanding now was sent after it. Detection
    /// of a peer that died in the meantime starts from there.
    @Test func timeoutRestartsAfterAPauseOfABusyNode() {
        let looks: [Look] = [(0, 9, 0, 0), (500, 9, 0, 460), (10_500, 2, 0, 540)]
        #expect(Self.overdue(looks + [(11_000, 9, 0, 10_900), (11_500, 9, 0, 11_400)]) == nil)
        let silent: [Look] = Self.everyHalfSecond(to: 20_000) { ($0 + 10_500, 2, 0, 540) }
        #expect(Self.overdue([looks[0], looks[1]] + silent) == 15_500)
    }
}
