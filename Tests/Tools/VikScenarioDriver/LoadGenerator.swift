import Foundation
import VikClient

/// Sends requests in a closed loop, for `make measure`. scripts/measure/go-client.go is its twin, and describes the
/// arguments and the report. All tasks share one client.
///
///     VikScenarioDriver load [https://]HOST:PORT get|put|mixed|put-if TASKS KEYS SECONDS
struct LoadGenerator: Sendable {
    private enum Work: String {
        case get
        case put
        case mixed
        case putIf = "put-if"
    }

    /// What one task keeps between its requests. It has keys of its own, so that no condition fails.
    private struct Caller: Sendable {
        let number: Int
        let keys: [VikBytes]
        var versions: [UInt64] = []
        var latencies: [Duration] = []
    }

    private struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    private let db: VikClient
    private let work: Work
    private let value = VikBytes((0..<256).map { _ in UInt8.random(in: 0...255) })

    static func run(_ arguments: [String]) async throws {
        let numbers: [Int] = arguments.dropFirst(2).compactMap { Int($0) }.filter { $0 > 0 }
        guard arguments.count == 5, numbers.count == 3, numbers[0] <= numbers[1],
            let work = Work(rawValue: arguments[1])
        else {
            throw Failure(description: "usage: load [https://]HOST:PORT get|put|mixed|put-if TASKS KEYS SECONDS")
        }
        let environment = ProcessInfo.processInfo.environment
        var configuration = VikClient.Configuration(token: environment["VIKDB_TOKEN"])
        if let file = environment["VIKDB_TLS_CA_FILE"] { configuration.tls = try VikClient.TLS(caFile: file) }
        let generator = LoadGenerator(db: VikClient([arguments[0]], configuration: configuration), work: work)
        try await generator.measure(tasks: numbers[0], keys: numbers[1], for: .seconds(numbers[2]))
    }

    private static func microseconds(_ duration: Duration) -> Int { Int(duration / Duration.microseconds(1)) }

    private func measure(tasks: Int, keys: Int, for duration: Duration) async throws {
        let callers = try await makeCallers(tasks, keys: keys)
        // One request of each task opens the connections, which would otherwise be the whole p99.
        let warmCallers = try await run(callers, until: .now)
        let start = ContinuousClock.now
        let finished = try await run(warmCallers, until: start + duration)
        let elapsed: Duration = ContinuousClock.now - start
        let latencies: [Duration] = finished.flatMap(\.latencies).sorted()
        let report: [String: Int] = [
            "requests": latencies.count, "us": Self.microseconds(elapsed), "failed": 0,
            "p50": Self.microseconds(latencies[latencies.count / 2]),
            "p99": Self.microseconds(latencies[latencies.count * 99 / 100]),
        ]
        FileHandle.standardOutput.write(try JSONEncoder().encode(report) + Data("\n".utf8))
    }

    private func makeCallers(_ count: Int, keys: Int) async throws -> [Caller] {
        var versions: [UInt64] = []
        if work == .putIf {
            for try await entry in db.scan(prefix: "key").keysOnly() { versions.append(entry.version) }
        }
        return (0..<count).map { (number: Int) -> Caller in
            let positions: [Int] = (0..<keys / count).map { number + $0 * count }
            let names: [VikBytes] = positions.map { "key\(String(1_000_000 + $0).dropFirst())".vikBytes }
            return Caller(number: number, keys: names, versions: versions.isEmpty ? [] : positions.map { versions[$0] })
        }
    }

    private func run(_ callers: [Caller], until end: ContinuousClock.Instant) async throws -> [Caller] {
        try await withThrowingTaskGroup(of: Caller.self) { group in
            for caller in callers { group.addTask { try await self.loop(caller, until: end) } }
            var finished: [Caller] = []
            for try await caller in group { finished.append(caller) }
            return finished
        }
    }

    private func loop(_ initial: Caller, until end: ContinuousClock.Instant) async throws -> Caller {
        var caller = initial
        caller.latencies = []
        var start = ContinuousClock.now
        repeat {
            try await send(&caller)
            let now = ContinuousClock.now
            caller.latencies.append(now - start)
            start = now
        } while start < end
        return caller
    }

    private func send(_ caller: inout Caller) async throws {
        let count = caller.latencies.count
        let position = count % caller.keys.count
        let key = caller.keys[position]
        if work == .putIf {
            let version = caller.versions[position]
            caller.versions[position] = try await db.put(key, value, if: .version(version))
        } else if work == .put || (work == .mixed && (caller.number + count) % 10 == 0) {
            _ = try await db.put(key, value)
        } else if try await db.get(key) == nil {
            throw Failure(description: "\(key) is missing")
        }
    }
}
