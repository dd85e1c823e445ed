import Testing
import VikNode
import VikPlatform

@Suite struct ReadPacerTests {
    /// A pacer whose rounds took these numbers of ticks, and which has just begun another.
    private func pacer(after durations: [Int]) -> (ReadPacer, now: NodeInstant) {
        var pacer = ReadPacer()
        var now = NodeInstant.start
        for (round, ticks) in zip(UInt64(1)..., durations) {
            pacer.begin(round: round, at: now)
            now += .ticks(ticks)
            pacer.finish(through: round, at: now)
        }
        pacer.begin(round: UInt64(durations.count + 1), at: now)
        return (pacer, now)
    }

    @Test(arguments: [[], [0, 0, 0, 0], [1, 1, 0, 1, 1, 1], [2, 2, 2, 2, 0]])
    func closeNodesOverlapRoundsOncePerTick(durations: [Int]) {
        let (pacer, now) = pacer(after: durations)
        #expect(!pacer.mayOverlap(inFlight: 1, at: now))
        #expect(pacer.mayOverlap(inFlight: 1, at: now + .tick))
    }

    @Test func distantNodesBeginALimitedNumberOfRoundsAtOnce() {
        let (pacer, now) = pacer(after: [2, 1, 2, 2, 2])
        #expect(pacer.mayOverlap(inFlight: ReadPacer.maxEagerRounds - 1, at: now))
        #expect(!pacer.mayOverlap(inFlight: ReadPacer.maxEagerRounds, at: now))
        #expect(pacer.mayOverlap(inFlight: ReadPacer.maxInFlight - 1, at: now + .tick))
        #expect(!pacer.mayOverlap(inFlight: ReadPacer.maxInFlight, at: now + .tick))
    }
}
