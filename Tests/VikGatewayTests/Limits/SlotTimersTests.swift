import Testing
import VikGateway
import VikPlatform
import VikTestSupport

@Suite struct SlotTimersTests {
    @Test func aTimerExpiresOnceAtTheLastTimeSet() {
        var timers = SlotTimers()
        timers.set(4, to: 2)
        timers.set(1, to: 2)
        timers.set(1, to: 3)
        #expect((1...4).map { timers.takeExpired(at: GatewayInstant(ticks: $0)) } == [[], [4], [1], []])
    }

    @Test(arguments: [0, 3, 23]) func staggeringVisitsEachSlotOncePerInterval(count: Int) {
        let turns = (7..<12).map { Array(SlotTimers.staggered(count, every: 5, at: GatewayInstant(ticks: $0))) }
        #expect(turns.joined().sorted() == Array(0..<count))
        #expect(turns.allSatisfy { $0.count <= count / 5 + 1 })
    }
}
