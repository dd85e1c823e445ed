import Testing
import VikClient

@Suite struct RetryScheduleTests {
    private let start = ContinuousClock.now

    private func schedule(triesEveryEndpoint: Bool = false) -> RetrySchedule {
        RetrySchedule(
            endpointCount: 3, first: 1, deadline: start + .seconds(10), triesEveryEndpoint: triesEveryEndpoint)
    }

    @Test func endpointsTakeTurnsWithAGrowingPauseAfterEachRound() {
        var schedule = schedule()
        let attempts = (0..<24).map { _ in (position: schedule.position, step: schedule.fail(at: start)) }
        #expect(attempts.prefix(5).map(\.position) == [1, 2, 0, 1, 2])
        let pauses = [50, 100, 200, 400, 800, 1_000, 1_000, 1_000]
        #expect(attempts.map(\.step) == pauses.flatMap { [.retry, .retry, .pause(.milliseconds($0))] })
    }

    @Test func deadlineEndsEvenTheFirstRound() {
        var schedule = schedule()
        #expect(schedule.fail(at: start + .seconds(10)) == .giveUp)
    }

    @Test func everyEndpointGetsOneAttemptAfterTheDeadlineIfAskedFor() {
        var schedule = schedule(triesEveryEndpoint: true)
        #expect((0..<3).map { _ in schedule.fail(at: start + .seconds(10)) } == [.retry, .retry, .giveUp])
    }

    @Test(arguments: [false, true]) func secondRoundNeedsATemporaryFailure(hasOne: Bool) {
        var schedule = schedule()
        let steps = [hasOne, false, false].map { schedule.fail(at: start, isTemporary: $0) }
        #expect(steps == [.retry, .retry, hasOne ? .pause(.milliseconds(50)) : .giveUp])
    }

    @Test func scheduleWithoutADeadlineNeverGivesUp() {
        var schedule = RetrySchedule(endpointCount: 1, deadline: nil, triesEveryEndpoint: false)
        #expect((0..<200).allSatisfy { _ in schedule.fail(at: start + .seconds(1_000_000)) != .giveUp })
    }
}
