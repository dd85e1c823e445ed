import NIOCore
import Testing
import VikBench

@Suite struct RunLengthTests {
    @Test func onlyATimedOpenLoopGetsExtraTimeForOverdueOperations() {
        #expect(RunLength.time(.seconds(30)).deadline(at: 100) == .seconds(33))
        #expect(RunLength.time(.seconds(30)).deadline(at: nil) == .seconds(30))
        #expect(RunLength.operations(5).deadline(at: 100) == nil)
    }
}
