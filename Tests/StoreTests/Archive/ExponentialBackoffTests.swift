import Testing
import VikDB

@Suite struct ExponentialBackoffTests {
    @Test func thePauseDoublesUpToItsLimit() {
        let backoff = ExponentialBackoff(first: .seconds(1), longest: .seconds(5))
        let failureCounts: [Int] = [1, 2, 3, 4, .max]
        let seconds: [Int64] = failureCounts.map { backoff.pause(afterFailures: $0).components.seconds }
        let expected: [Int64] = [1, 2, 4, 5, 5]
        #expect(seconds == expected)
    }
}
