import Testing
import VikClient
import VikWire

/// The rules of renewals, against a simulated cluster. test_schedule.py has the same cases for the Python client.
@Suite struct ClaimScheduleTests {
    private typealias Response = (delay: Double, accepts: Bool)

    private static let ttl: Duration = .seconds(30)
    private static let never = 1e6

    /// - Parameter respond: gets the claims of a request, and the seconds since the start.
    private func simulate(_ count: Int, seconds: Int = 60, respond: ([Int], Double) -> Response) -> (
        lost: Set<Int>, requests: Int
    ) {
        let start = ContinuousClock.now
        var now = start
        var schedule = ClaimSchedule<Int>(.renewals)
        for id in 0..<count { schedule.add(id, ttl: Self.ttl, confirmedAt: start - Self.ttl / 3 * id / count) }
        var responses: [Int: (time: ContinuousClock.Instant, accepts: Bool)] = [:]
        var lost: Set<Int> = []
        while now < start + .seconds(seconds) {
            let step = schedule.advance(to: now)
            lost.formUnion(step.losses.keys)
            #expect(step.batches.count <= 2 * ClaimPolicy.maxBatches)
            for batch in step.batches where responses[batch.number] == nil {
                let response = respond(batch.claims, (now - start) / .seconds(1))
                responses[batch.number] = (now + .seconds(response.delay), response.accepts)
            }
            guard let wakeAt = step.wakeAt else { break }
            now = step.batches.map { responses[$0.number]!.time }.reduce(wakeAt, min)
            for batch in step.batches where responses[batch.number]!.time <= now {
                for id in batch.claims where responses[batch.number]!.accepts {
                    schedule.confirm(id, by: batch, at: now)
                }
                schedule.finish(batch, at: now, splits: true, denial: nil)
            }
        }
        return (lost, responses.count)
    }

    @Test func claimsOfAnyAgeNeedAtMostTwoRequestsPerInterval() {
        let result = simulate(1_000) { _, _ in (0.01, true) }
        #expect(result.lost.isEmpty)
        #expect(result.requests <= 12)
    }

    @Test(arguments: [2, 9, 100], 1...3) func forbiddenClaimsDoNotCostTheOthers(count: Int, seed: Int) {
        var generator = SplitMix64(seed: UInt64(seed))
        let shuffled = (0..<count).shuffled(using: &generator)
        let forbidden = Set(shuffled.prefix(.random(in: 1..<count, using: &generator)))
        let result = simulate(count) { claims, _ in (0.02, forbidden.isDisjoint(with: claims)) }
        #expect(result.lost == forbidden)
    }

    @Test(arguments: [2, 50, 500]) func claimThatMakesItsRequestsHangDoesNotCostTheOthers(count: Int) {
        let result = simulate(count) { claims, _ in (claims.contains(1) ? Self.never : 0.01, true) }
        #expect(result.lost == [1])
    }

    @Test func batchesShrinkToWhatTheNodeAccepts() {
        let result = simulate(100) { claims, _ in (0.01, claims.count <= 3) }
        #expect(result.lost.isEmpty)
    }

    @Test(arguments: [1, 50, 500]) func slowResponsesCountAlthoughTheirRequestsWereSentAgain(count: Int) {
        let result = simulate(count, seconds: 120) { _, _ in (10, true) }
        #expect(result.lost.isEmpty)
    }

    @Test(arguments: [1, 50, 500]) func claimsOutlastRequestsThatNeverGetAResponse(count: Int) {
        let result = simulate(count) { _, seconds in (seconds < 10 ? Self.never : 0.01, true) }
        #expect(result.lost.isEmpty)
    }

    @Test(arguments: [nil, "denied"]) func unreadKeyCostsItsLockOnlyIfReadsAreDenied(denial: String?) {
        let start = ContinuousClock.now
        var schedule = ClaimSchedule<Int>(.keyChecks)
        schedule.add(1, ttl: Self.ttl, confirmedAt: start)
        let batch = schedule.advance(to: start + .seconds(4)).batches[0]
        schedule.finish(batch, at: start + .seconds(5), splits: false, denial: denial)
        let losses = schedule.advance(to: start + Self.ttl).losses
        #expect(losses.isEmpty == (denial == nil))
    }

    @Test(arguments: 1...50) func readOfAKeyIsAwaitedEvenBeyondItsTTL(delay: Int) {
        let start = ContinuousClock.now
        var schedule = ClaimSchedule<Int>(.keyChecks)
        schedule.add(1, ttl: .seconds(5), confirmedAt: start - .seconds(1))
        let first = schedule.advance(to: start).batches[0]
        let steps = (1...delay).map { schedule.advance(to: start + .seconds($0)) }
        #expect(steps.last?.batches.first?.number == first.number)
        let isConfirmed = schedule.confirm(1, by: first, at: start + .seconds(delay))
        #expect(isConfirmed)
    }

    @Test func responseAfterTheDeadlineDoesNotReviveAClaim() {
        let start = ContinuousClock.now
        var schedule = ClaimSchedule<Int>(.renewals)
        schedule.add(1, ttl: Self.ttl, confirmedAt: start)
        let batch = schedule.advance(to: start + .seconds(11)).batches[0]
        schedule.confirm(1, by: batch, at: start + .seconds(24))
        let losses = schedule.advance(to: start + .seconds(24)).losses
        #expect(losses == [1: "its lease could not be renewed in time"])
    }
}
