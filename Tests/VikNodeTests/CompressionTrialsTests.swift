import Testing
import VikNode

/// Which snapshot chunks get a compression trial, depending on whether trials pay off.
@Suite struct CompressionTrialsTests {
    @Test func everyChunkIsTriedWhileCompressionPaysOff() {
        var trials = CompressionTrials()
        for _ in 0..<100 {
            #expect(turn(&trials))
            trials.ended(paid: true)
        }
    }

    @Test func failedTrialsBackOffExponentiallyUpToACap() {
        var trials = CompressionTrials()
        var skipped: [Int] = []
        for _ in 0..<8 {
            #expect(turn(&trials))
            trials.ended(paid: false)
            var count = 0
            while count < 100, !peek(trials) {
                _ = trials.takeTurn()
                count += 1
            }
            skipped.append(count)
        }
        #expect(skipped == [1, 2, 4, 8, 16, 32, 32, 32])
    }

    @Test func successfulTrialResetsTheBackoff() {
        var trials = CompressionTrials()
        for _ in 0..<4 {
            while !trials.takeTurn() {}
            trials.ended(paid: false)
        }
        while !trials.takeTurn() {}
        trials.ended(paid: true)
        #expect(turn(&trials))
        trials.ended(paid: false)
        #expect(!turn(&trials))
        #expect(turn(&trials))
    }

    private func turn(_ trials: inout CompressionTrials) -> Bool {
        trials.takeTurn()
    }

    /// What the next turn would be.
    private func peek(_ trials: CompressionTrials) -> Bool {
        var copy = trials
        return copy.takeTurn()
    }
}
