import Testing
import VikClient

@Suite struct RepeatedWarningTests {
    /// Each bit of a pattern says whether the fault occurs in a step of ten seconds.
    @Test func everyFaultHasExactlyOneWarningInTheLastThirtySeconds() {
        let start = ContinuousClock.now
        for pattern in 0..<1_024 {
            let warning = RepeatedWarning()
            let faults = (0..<10).filter { pattern >> $0 & 1 == 1 }
            let logged = faults.filter { warning.isDue(at: start + .seconds(10 * $0)) }
            for step in faults { #expect(logged.count(where: (step - 2...step).contains) == 1) }
        }
    }
}
