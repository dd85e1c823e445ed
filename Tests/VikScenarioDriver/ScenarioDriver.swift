import Foundation
import Synchronization
import VikClient

/// The Swift client as the clients' shared scenarios see it. clients/python/tests/scenario_driver.py is its twin, and
/// describes the commands. It uses only the public API.
@main
final class ScenarioDriver: Sendable {
    private let configuration: VikClient.Configuration
    private let db: VikClient
    private let heldLocks = Atomic(0)
    private let holders = Mutex<[Task<Void, Never>]>([])
    private let state = Mutex<[VikBytes: VikBytes]>([:])

    static func main() throws {
        let driver = try ScenarioDriver(ProcessInfo.processInfo.environment)
        while let line = readLine() {
            Task.detached {
                let response = await driver.response(to: line.split(separator: " ").map(String.init))
                FileHandle.standardOutput.write(Data((response + "\n").utf8))
            }
        }
    }

    private init(_ environment: [String: String]) throws {
        var configuration = VikClient.Configuration(token: environment["VIKDB_TOKEN"])
        if let file = environment["VIKDB_TOKEN_FILE"] {
            configuration.tokenProvider = { try String(contentsOfFile: file, encoding: .utf8) }
        }
        if let caFile = environment["VIKDB_TLS_CA_FILE"] {
            configuration.tls = try VikClient.TLS(
                caFile: caFile, certificateFile: environment["VIKDB_TLS_CERT_FILE"],
                keyFile: environment["VIKDB_TLS_KEY_FILE"])
        }
        self.configuration = configuration
        let timeout = Duration.seconds(Double(CommandLine.arguments[1])!)
        db = VikClient(Array(CommandLine.arguments.dropFirst(2)), timeout: timeout, configuration: configuration)
    }

    private func response(to words: [String]) async -> String {
        do {
            let numbers = words.dropFirst(2).compactMap { Int($0) }
            return "\(try await run(words[0], key: words.dropFirst().first ?? "", numbers))"
        } catch {
            return "error \((error as? VikError)?.code.rawValue ?? "\(error)")"
        }
    }

    private func run(_ command: String, key: String, _ numbers: [Int]) async throws -> any Sendable {
        switch command {
        case "describe":
            var text = "\(configuration) \(String(reflecting: configuration)) \(db) "
            dump((configuration, db), to: &text)
            return text.replacing("\n", with: " ")
        case "increment": return try await db.increment(key)
        case "get_at": return try await db.get(key, at: .version(UInt64(numbers[0])))?.value ?? "missing"
        case "history": return try await db.history(of: key).reduce(0) { count, _ in count + 1 }
        case "scan": return try await scan(key)
        case "follow": Task { try await follow(key) }
        case "state": return state.withLock { $0.map { "\($0)=\($1)" }.sorted().joined(separator: " ") }
        case "hold": for number in 0..<numbers[0] { hold("\(key)\(number)", ttl: numbers[1], repeats: false) }
        case "lead": hold(key, ttl: numbers[0], repeats: true)
        case "held": return heldLocks.load(ordering: .relaxed)
        case "release":
            let tasks = holders.withLock { exchange(&$0, with: []) }
            for task in tasks { task.cancel() }
            for task in tasks { await task.value }
        case "compute": return await compute(key, count: numbers[0], ttl: numbers[1], seconds: numbers[2])
        case "locks": for _ in 0..<numbers[0] { try await db.withLock(key) { _ in } }
        case "puts": for _ in 0..<numbers[0] { try await db.put(key, "value") }
        case "gets": for _ in 0..<numbers[0] { _ = try await db.get(key) }
        default: return "unknown command"
        }
        return "ok"
    }

    private func scan(_ prefix: String) async throws -> Int {
        var count = 0
        for try await entry in db.scan(prefix: prefix).snapshot() {
            count += 1
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<4 { group.addTask { _ = try await self.db.get(entry.key) } }
            }
        }
        return count
    }

    private func follow(_ prefix: String) async throws {
        for try await event in db.watch(prefix: prefix).events(initialState: true) {
            state.withLock { state in
                switch event {
                case .reset: state = [:]
                case .item(let entry): state[entry.key] = entry.value
                case .changes(let changes, _): for change in changes { state[change.key] = change.value }
                case .synced, .progress: break
                }
            }
        }
    }

    private func hold(_ name: String, ttl: Int, repeats: Bool) {
        let task = Task {
            repeat {
                do {
                    try await db.withLock(name, ttl: .seconds(ttl)) { [self] _ in
                        heldLocks.add(1, ordering: .relaxed)
                        defer { heldLocks.subtract(1, ordering: .relaxed) }
                        try await Task.sleep(for: .seconds(86_400))
                    }
                } catch let error as VikError {
                    FileHandle.standardError.write(Data("\(name): \(error)\n".utf8))
                    if error.code != .lockLost { return }
                } catch {
                    return
                }
            } while repeats
        }
        holders.withLock { $0.append(task) }
    }

    private func compute(_ prefix: String, count: Int, ttl: Int, seconds: Int) async -> Int {
        let end = ContinuousClock.now + .seconds(seconds)
        return await withTaskGroup(of: Bool?.self) { group in
            for number in 0..<count {
                group.addTask { [self] in
                    try? await db.withLock("\(prefix)\(number)", ttl: .seconds(ttl)) { [self] _ in
                        heldLocks.add(1, ordering: .relaxed)
                        while heldLocks.load(ordering: .relaxed) < count {
                            try await Task.sleep(for: .milliseconds(10))
                        }
                        while .now < end {}
                        return true
                    }
                }
            }
            return await group.reduce(0) { $1 == true ? $0 + 1 : $0 }
        }
    }
}
