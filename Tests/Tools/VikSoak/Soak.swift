import ArgumentParser
import Foundation
import Synchronization
import VikSimulator
import VikTestSupport

/// Runs the simulator on fresh seeds, on all cores, until the time is up or too many have failed.
@main struct Soak: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "VikSoak", abstract: "Runs the simulator on fresh seeds, and lists those that fail.")

    @Option(help: "How long to run.") var minutes = 30.0
    @Option(help: "The number of the first seed. Random by default.") var first = UInt64.random(in: 1_000..<1 << 31)
    @Option(help: "How many seeds run at once.") var threads = ProcessInfo.processInfo.activeProcessorCount
    @Flag(help: "Run only seeds whose clients speak HTTP. Otherwise every third seed does.") var http = false
    @Flag(help: "Run only seeds that check availability. Otherwise every ninth seed does.") var availability = false
    @Option(help: "Replay this seed with its trace instead.") var replay: UInt64?

    private struct Progress {
        var started: UInt64 = 0
        var finished = 0
        var coverage = Coverage()
        var failures = 0
        var reportedAt = ContinuousClock.now
    }

    private static let reportInterval = Duration.seconds(30)
    private static let maxFailures = 20

    func validate() throws {
        guard !http || !availability else { throw ValidationError("--http and --availability exclude each other") }
        guard minutes > 0, minutes < 1_000_000, threads > 0, first < 1 << 31 else {
            throw ValidationError("--minutes and --threads must be positive, and --first below 2147483648")
        }
    }

    func run() throws {
        if let replay {
            guard let violation = Simulation.run(seed: replay, isPrinted: true).violation else { return }
            report(violation, of: replay)
            throw ExitCode.failure
        }
        report("running for \(minutes) minutes on \(threads) threads, from seed number \(first)")
        let progress = Mutex(Progress())
        let start = ContinuousClock.now
        DispatchQueue.concurrentPerform(iterations: threads) { _ in
            while ContinuousClock.now < start + .seconds(minutes * 60), let seed = progress.withLock({ next(&$0) }) {
                let simulation = Simulation.run(seed: seed)
                let coverage = simulation.coverage
                let violation = simulation.violation
                progress.withLock { progress in
                    progress.finished += 1
                    progress.coverage.add(coverage)
                    if let violation {
                        progress.failures += 1
                        report(violation, of: seed)
                    }
                    guard .now > progress.reportedAt + Self.reportInterval else { return }
                    progress.reportedAt = .now
                    report("\((.now - start).components.seconds) s: \(progress.finished) seeds")
                }
            }
        }
        let result = progress.withLock { $0 }
        report("\(result.finished) seeds covered:\n\(result.coverage.report)")
        report(result.failures == 0 ? "no violations" : "\(result.failures) of them failed, see above")
        if result.failures > 0 { throw ExitCode.failure }
    }

    /// Nil once too many seeds have failed.
    private func next(_ progress: inout Progress) -> UInt64? {
        guard progress.failures < Self.maxFailures else { return nil }
        let number = first + progress.started
        progress.started += 1
        if availability || !http && number % 9 == 1 { return number | Simulation.availabilitySeeds }
        return http || number % 3 == 0 ? number | Simulation.httpSeeds : number
    }

    private func report(_ violation: String, of seed: UInt64) {
        report("seed \(seed) failed \(violation)\nreplay: make soak SEED=\(seed)")
    }

    /// Unbuffered, so that progress shows in a pipe.
    private func report(_ line: String) {
        fflush(nil)
        FileHandle.standardOutput.write(Data((line + "\n").utf8))
    }
}
