import NIOCore
import Testing
import VikBench

@Suite struct SilenceLimitTests {
    @Test func anySteadyLatencyCostsAtMostThreeTimeouts() {
        for latency in stride(from: Int64(0), to: 15_000, by: 50).map(TimeAmount.milliseconds) {
            var limit = SilenceLimit()
            var timeouts = 0
            for _ in 0..<20 {
                if latency > limit.time {
                    timeouts += 1
                    limit.noteTimeout(after: limit.time)
                } else {
                    limit.noteAcknowledgement(after: latency)
                }
            }
            #expect(timeouts <= 3)
            limit.noteAcknowledgement(after: .milliseconds(1))
            #expect(limit.time == SilenceLimit.shortest)
        }
    }
}
