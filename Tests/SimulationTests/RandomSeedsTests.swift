import Foundation
import Glibc
import Synchronization
import Testing
import VikSimulator
import VikTestSupport

/// Runs an independent simulation for each of many seeds. `VIK_SEED=n` replays one with its trace, and
/// `VIK_HISTORY=path` then saves its client history; `VIK_SIM_SEEDS=n` runs n seeds, and a fifth as many
/// whose clients speak HTTP, and an eighth as many that check availability. `make simulation-check` runs 400.
@Suite(.serialized, .needsReleaseBuild) struct RandomSeedsTests {
    private static let sampleSize: UInt64 = 12
    /// With fewer seeds, some of the rare events that the simulator counts may never occur.
    private static let seedsForFullCoverage: UInt64 = 220
    /// Each of these once failed.
    private static let regressionSeeds: [UInt64] = [285, 9_193_953_609]

    private static let repeatedSeeds: [UInt64] =
        Seeds.isExhaustive
        ? [3, 8, 21, 2 | Simulation.httpSeeds, 7 | Simulation.httpSeeds, 1 | Simulation.availabilitySeeds]
        : [3, 2 | Simulation.httpSeeds]

    private static func number(_ variable: String) -> UInt64? {
        getenv(variable).flatMap { UInt64(String(cString: $0)) }
    }

    private func report(_ seed: UInt64, _ violation: String) {
        Issue.record(
            "seed \(seed): \(violation)\nreplay: make soak SEED=\(seed)"
        )
    }

    @Test(.ownThreads) func everySeedKeepsItsPromises() throws {
        if let seed = Self.number("VIK_SEED") {
            let simulation = Simulation.run(seed: seed, isPrinted: true)
            if let violation = simulation.violation { report(seed, violation) }
            print(simulation.coverage.report)
            if let path = getenv("VIK_HISTORY") {
                let histories = [("", simulation.history), (".former", simulation.formerHistory)]
                for (suffix, history) in histories where !history.operations.isEmpty {
                    try history.jsonLines().write(
                        toFile: String(cString: path) + suffix, atomically: true, encoding: .utf8)
                }
            }
            return
        }
        let count = Self.number("VIK_SIM_SEEDS") ?? Self.sampleSize
        var coverage = Coverage()
        let http = (1...max(1, count / 5)).map { $0 | Simulation.httpSeeds }
        let availability = (1...max(1, count / 8)).map { $0 | Simulation.availabilitySeeds }
        let seeds = Array(1...count) + Self.regressionSeeds.filter { $0 > count } + http + availability
        let results = Mutex<[(seed: UInt64, coverage: Coverage, violation: String?)]>([])
        DispatchQueue.concurrentPerform(iterations: seeds.count) { position in
            let simulation = Simulation.run(seed: seeds[position])
            let result = (seeds[position], simulation.coverage, simulation.violation)
            results.withLock { $0.append(result) }
        }
        for result in results.withLock({ $0 }) {
            coverage.add(result.coverage)
            if let violation = result.violation { report(result.seed, violation) }
        }
        print("\(count) seeds covered:\n\(coverage.report)")
        if count >= Self.seedsForFullCoverage {
            let missing = coverage.missing.filter { !RareEventScenarioTests.events.contains($0) }
            #expect(missing.isEmpty, "never happened: \(missing.map(\.rawValue))")
        }
    }

    @Test(arguments: repeatedSeeds)
    func aSeedIsOneRun(seed: UInt64) {
        let first = Simulation.run(seed: seed)
        let second = Simulation.run(seed: seed)
        #expect(first.traceHash == second.traceHash)
        #expect(first.history == second.history && first.formerHistory == second.formerHistory)
        print("seed \(seed) has the trace \(first.traceHash)")
    }
}
