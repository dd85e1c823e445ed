import NIOCore
import Testing
import VikBench

@Suite struct RetryPolicyTests {
    private func decision(
        _ kind: AttemptFailure.Kind, after milliseconds: Int64, othersSucceeded: Bool = false
    ) -> RetryPolicy.Decision {
        RetryPolicy(timeout: .seconds(30)).decision(
            after: AttemptFailure(kind, cause: "test"), failingFor: .milliseconds(milliseconds),
            othersSucceeded: othersSucceeded)
    }

    @Test(arguments: [AttemptFailure.Kind.transient, .unknown])
    func pausesGrowWithTheWaitUpToALimit(kind: AttemptFailure.Kind) {
        #expect(decision(kind, after: 0) == .retry(after: .milliseconds(10)))
        #expect(decision(kind, after: 500) == .retry(after: .milliseconds(50)))
        #expect(decision(kind, after: 29_999) == .retry(after: .milliseconds(100)))
    }

    @Test func timeoutEndsTheRunOnlyIfNothingElseSucceeds() {
        #expect(decision(.transient, after: 30_000) == .stop)
        #expect(decision(.transient, after: 30_000, othersSucceeded: true) == .abandon)
    }

    @Test func permanentFailureEndsTheRunAtOnce() {
        #expect(decision(.permanent, after: 0, othersSucceeded: true) == .stop)
    }
}
