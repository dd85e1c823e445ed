import Glibc
import Testing
import VikStorage
import VikTestSupport
import VikWire

/// One list of operations must give the same results as a sorted dictionary, under all kinds of options (invariant 35).
/// `VIK_SEED=n` replays one list with its trace, `VIK_MODEL_SEEDS=n` runs n of them.
struct EngineModelTests {
    private static let operations = 250
    private static let optionsPerSeed: UInt64 = 3
    private static let seedsForFullCoverage = 30
    private static let defaultSeeds = Seeds.isExhaustive ? seedsForFullCoverage : 6

    private static func options(_ random: inout SplitMix64) -> EngineOptions {
        var options = EngineOptions()
        options.memtableMaxBytes = EngineOptions.minMemtableBytes
        options.blockBytes = [64, 256, 4_096].randomElement(using: &random)!
        options.compression = BlockCompression.allCases.randomElement(using: &random)!
        options.blockCacheBytes = [0, 20_000, 1 << 20].randomElement(using: &random)!
        options.maxOpenTables = [1, 3, 256].randomElement(using: &random)!
        options.indexCacheBytes = [0, 5_000, 128 << 20].randomElement(using: &random)!
        options.maxTableBytes = [1_000, 8_000, 100_000].randomElement(using: &random)!
        options.level0MergeTables = Int.random(in: 1...4, using: &random)
        options.level0StallTables = options.level0MergeTables + Int.random(in: 0...4, using: &random)
        options.level0SlowdownTables = options.level0StallTables
        options.level1Bytes = [2_000, 20_000, 200_000].randomElement(using: &random)!
        options.levelRatio = UInt64.random(in: 2...10, using: &random)
        options.mergeSliceBytes = [1, 5_000, 1 << 20].randomElement(using: &random)!
        options.memtableMaxBytes *= [1, 1, 16].randomElement(using: &random)!
        options.maxUnflushedLogBytes = [2_000, 30_000, 256 << 20].randomElement(using: &random)!
        options.minReclaimedBytes = [1, 500, 2_000].randomElement(using: &random)!
        options.maxReadsPerRun = [1, 20, 1_000].randomElement(using: &random)!
        options.minGapSteps = Int.random(in: 1...4, using: &random)
        options.maxSealedMemtables = Int.random(in: 1...3, using: &random)
        if Int.random(in: 0..<4, using: &random) > 0 {
            options.history = HistoryOptions()
            options.history?.maxBytes = [3_000, 40_000, 1 << 30].randomElement(using: &random)!
            options.history?.maxTables = [2, 5, 32].randomElement(using: &random)!
        }
        options.mergeThreads = [1, 2, 8].randomElement(using: &random)!
        options.mergesSerially = true
        return options
    }

    @Test(.needsReleaseBuild, .ownThreads) func sameAnswersUnderAnyOptions() {
        let count = getenv("VIK_MODEL_SEEDS").flatMap { Int(String(cString: $0)) } ?? Self.defaultSeeds
        let isReplay = getenv("VIK_SEED") != nil
        var covered = ModelCoverage()
        for seed in Seeds.list(count) {
            do {
                covered.add(try Self.run(seed: seed, isPrinted: isReplay))
            } catch {
                Issue.record(
                    """
                    seed \(seed): \(error)
                    replay: VIK_SEED=\(seed) scripts/test.sh --only EngineModelTests
                    """)
            }
        }
        print("\(isReplay ? 1 : count) lists of operations covered:\n\(covered.report)")
        if !isReplay && count >= Self.seedsForFullCoverage {
            #expect(covered.missing.isEmpty, "never happened: \(covered.missing)")
        }
    }

    private struct Mismatch: Error, CustomStringConvertible {
        let description: String
    }

    private static func run(seed: UInt64, isPrinted: Bool) throws -> ModelCoverage {
        let plan = try ModelPlan(seed: seed, operations: operations)
        // Where the dictionary has no answer, the other engines must agree with the first.
        var answers = plan.answers
        var covered = ModelCoverage()
        for number in 0..<optionsPerSeed {
            var random = SplitMix64(seed: seed &* 1_000 &+ number)
            let options = Self.options(&random)
            if isPrinted { print("seed \(seed), options \(number): \(options)") }
            var run = try ModelRun(plan, options, seed: random.next())
            for (position, operation) in plan.operations.enumerated() {
                let place = "options \(number), operation \(position), \(operation)"
                if isPrinted { print(place) }
                let answer: ModelAnswer?
                do {
                    answer = try run.execute(operation)
                } catch {
                    throw Mismatch(description: "\(place): \(error)")
                }
                guard let answer else { continue }
                if let expected = answers[position], expected != answer {
                    throw Mismatch(description: "\(place): \(answer), expected \(expected)")
                }
                answers[position] = answer
            }
            try run.finish()
            covered.add(run.covered)
        }
        return covered
    }
}
