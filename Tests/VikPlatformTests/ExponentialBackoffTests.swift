import Testing
import VikPlatform

@Suite struct ExponentialBackoffTests {
    private static func backoff(seed: UInt64) -> ExponentialBackoff {
        ExponentialBackoff(first: .milliseconds(50), longest: .seconds(2), jitterSeed: seed)
    }

    private static func pauses(_ backoff: inout ExponentialBackoff) -> [Duration] {
        (0..<10).map { _ in backoff.nextPause() }
    }

    @Test func thePauseDoublesUpToItsLimit() {
        let backoff = ExponentialBackoff(first: .seconds(1), longest: .seconds(5))
        let failureCounts: [Int] = [1, 2, 3, 4, .max]
        let seconds: [Int64] = failureCounts.map { backoff.pause(afterFailures: $0).components.seconds }
        let expected: [Int64] = [1, 2, 4, 5, 5]
        #expect(seconds == expected)
    }

    @Test func jitteredPausesDoubleUpToTheLimitUntilAReset() {
        var backoff = Self.backoff(seed: 1)
        for _ in 0..<3 {
            for (attempt, pause) in Self.pauses(&backoff).enumerated() {
                let ceiling = Duration.milliseconds(min(2_000, 50 << attempt))
                #expect(pause <= ceiling && pause >= ceiling / 2, "pause \(attempt) is \(pause)")
            }
            backoff.reset()
        }
    }

    @Test func jitterIsDeterminedByTheSeed() {
        var first = Self.backoff(seed: 1)
        var same = Self.backoff(seed: 1)
        var other = Self.backoff(seed: 2)
        let pauses = Self.pauses(&first)
        #expect(Self.pauses(&same) == pauses)
        #expect(Self.pauses(&other) != pauses)
    }

    @Test func skippingToTheLongestPauseLastsUntilAReset() {
        var backoff = Self.backoff(seed: 1)
        backoff.skipToLongest()
        for pause in Self.pauses(&backoff) { #expect(pause >= .seconds(1)) }
        backoff.reset()
        let pause = backoff.nextPause()
        #expect(pause <= .milliseconds(50))
    }
}
