import Testing
import VikDB
import VikPlatform

@Suite struct StartupReadinessTests {
    private static func time(_ seconds: UInt64) -> MonotonicInstant {
        MonotonicInstant(nanoseconds: seconds * 1_000_000_000)
    }

    /// The wait for the node to start is bounded without a majority, and short with one.
    @Test func liveNodeCountsAsStartedWhenReadyOrAfterAMinute() {
        var patience = StartPatience()
        #expect(!patience.isStarted(isLive: true, isReady: false, at: Self.time(900)), "it reads a long log")
        patience.begin(at: Self.time(900))
        #expect(patience.isStarted(isLive: true, isReady: true, at: Self.time(901)))
        #expect(!patience.isStarted(isLive: true, isReady: false, at: Self.time(959)))
        // It has joined its cluster.
        patience.begin(at: Self.time(959))
        #expect(patience.isStarted(isLive: true, isReady: false, at: Self.time(960)))
        #expect(!patience.isStarted(isLive: false, isReady: false, at: Self.time(960)), "it hangs")
    }
}
