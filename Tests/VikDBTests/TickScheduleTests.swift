import NIOCore
import Testing
import VikDB
import VikTestSupport

@Suite struct TickScheduleTests {
    @Test func ticksThatPassedAreDeliveredOnceAndAFreezeCountsAsOneSleep() {
        let start = NIODeadline.uptimeNanoseconds(1_000_000_000)
        var schedule = TickSchedule(length: .milliseconds(10), at: start)
        schedule.restart(at: start, ticks: 10)
        let passed = [9, 25, 29, 30].map { schedule.takePassed(at: start + .milliseconds($0)) }
        #expect(passed == [0, 2, 0, 1] && schedule.deadline == start + .milliseconds(100))

        let moved = [7, 3].map { schedule.shorten(to: $0) }
        #expect(moved == [false, true] && schedule.deadline == start + .milliseconds(60))

        let afterFreeze = schedule.takePassed(at: start + .seconds(60))
        #expect(afterFreeze == 2 && schedule.remaining == 1)
    }
}
