import Foundation
import Synchronization
import VikClient

/// The Swift client as the clients' shared scenarios see it. clients/python/tests/scenario_driver.py is its twin, and
/// describes the commands. It uses only the public API.
@main
final class ScenarioDriver: Sendable {
    private let configuration: VikClient.Configuration
    private let db: VikClient
    private let calls = BackgroundCalls()
    private let heldLocks = Atomic(0)
    private let holders = Mutex<[Task<Void, Never>]>([])
    private let mirror = Mutex<VikMirror?>(nil)
    private let seenSums = Mutex<Set<Int>>([])

    static func main() throws {
        if CommandLine.arguments.dropFirst().first == "load" { generateLoad() }
        let driver = try ScenarioDriver(ProcessInfo.processInfo.environment)
        while let line = readLine() {
            Task.detached {
                let response = await driver.response(to: line.split(separator: " ").map(String.init))
                FileHandle.standardOutput.write(Data((response + "\n").utf8))
            }
        }
    }

    private static func generateLoad() -> Never {
        Task.detached {
            do {
                try await LoadGenerator.run(Array(CommandLine.arguments.dropFirst(2)))
                exit(0)
            } catch {
                FileHandle.standardError.write(Data("\(error)\n".utf8))
                exit(1)
            }
        }
        dispatchMain()
    }

    private init(_ environment: [String: String]) throws {
        configuration = VikClient.Configuration(token: environment["VIKDB_TOKEN"])
        db = try VikClient.fromEnvironment().withTimeout(.seconds(Double(CommandLine.arguments[1])!))
    }

    private func response(to words: [String]) async -> String {
        do {
            let numbers = words.dropFirst(2).compactMap { Int($0) }
            return "\(try await run(words[0], key: words.dropFirst().first ?? "", numbers))"
        } catch {
            FileHandle.standardError.write(Data("\(error)\n".utf8))
            return "error \((error as? VikError)?.code.rawValue ?? "\(error)")"
                + Self.mark((error as? VikError)?.isReplayed)
        }
    }

    private static func mark(_ isReplayed: Bool?) -> String { isReplayed == true ? " replayed" : "" }

    private func run(_ command: String, key: String, _ numbers: [Int]) async throws -> any Sendable {
        switch command {
        case "describe":
            var text = "\(configuration) \(String(reflecting: configuration)) \(db) "
            dump((configuration, db), to: &text)
            return text.replacing("\n", with: " ")
        case "increment": return try await db.increment(key)
        case "get": return try await db.get(key)?.value ?? "missing"
        case "put": try await db.put(key, Data(count: numbers[0]))
        case "create": return try await create(key, idempotencyKey: "\(key)\(numbers[0])")
        case "create_in_transaction":
            let result = try await db.withIdempotencyKey("\(key)\(numbers[0])")
                .transaction(if: [.absent(key)]) { $0.put(key, "") }
            return (result.succeeded ? "then" : "else") + Self.mark(result.isReplayed)
        case "hurried_gets": return await hurry(numbers[0], count: numbers[1]) { _ = try await self.db.get(key) }
        case "hurried_increments":
            return await hurry(numbers[0], count: numbers[1]) { try await self.db.increment(key) }
        case "crowded_gets": return await crowdedGets(key, milliseconds: numbers[0], callers: numbers[1])
        case "begin": calls.begin(key, with: db)
        case "cancel": calls.cancel(key)
        case "results": return calls.results(of: key)
        case "get_at": return try await db.get(key, at: .version(UInt64(numbers[0])))?.value ?? "missing"
        case "history": return try await db.history(of: key).reduce(0) { count, _ in count + 1 }
        case "scan": return try await scan(key)
        case "follow": try await follow(key)
        case "state":
            let entries = mirror.withLock { $0!.snapshot.entries }
            return entries.map { "\($0)=\($1.value)" }.sorted().joined(separator: " ")
        case "sums": return seenSums.withLock { $0.sorted() }
        case "age": return mirror.withLock { $0!.age / .seconds(1) }
        case "updates": try await update(key, times: numbers[0])
        case "register": start(key, db.registration(key, "here", ttl: .seconds(numbers[0])).run)
        case "hold": for number in 0..<numbers[0] { hold("\(key)\(number)", ttl: numbers[1]) }
        case "lead": start(key, db.election(key, options: .init(ttl: .seconds(numbers[0])), lead: keep).run)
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

    private func create(_ key: String, idempotencyKey: String) async throws -> String {
        let isReplayed = Atomic(false)
        try await db.withIdempotencyKey(idempotencyKey) { isReplayed.store(true, ordering: .relaxed) }
            .put(key, "", if: .absent)
        return "created" + Self.mark(isReplayed.load(ordering: .relaxed))
    }

    private func hurry(_ milliseconds: Int, count: Int, _ call: @escaping @Sendable () async throws -> Void) async
        -> Int
    {
        var successes = 0
        for _ in 0..<count {
            let task = Task(operation: call)
            let timer = Task {
                try await Task.sleep(for: .milliseconds(milliseconds))
                task.cancel()
            }
            if case .success = await task.result { successes += 1 }
            timer.cancel()
        }
        return successes
    }

    private func crowdedGets(_ key: String, milliseconds: Int, callers: Int) async -> Int {
        await withTaskGroup { group in
            for _ in 0..<callers {
                group.addTask { await self.hurry(milliseconds, count: 3) { _ = try await self.db.get(key) } }
            }
            return await group.reduce(0, +)
        }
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
        let mirror = try await db.mirror(prefix: prefix)
        self.mirror.withLock { $0 = mirror }
        Task { try await mirror.run() }
        Task {
            for await snapshot in mirror.snapshots() {
                let sum = snapshot.entries.values.compactMap { Int("\($0.value)") }.reduce(0, +)
                seenSums.withLock { _ = $0.insert(sum) }
            }
        }
    }

    private func update(_ key: String, times: Int) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for _ in 0..<times {
                group.addTask {
                    try await self.db.update(key) { try VikBytes(json: ($0?.value.json(as: Int.self) ?? 0) + 1) }
                }
            }
        }
    }

    private func hold(_ name: String, ttl: Int) {
        start(name) { [self] in try await db.withLock(name, options: .init(ttl: .seconds(ttl)), keep) }
    }

    private func keep(_: VikClient.Lock) async throws {
        heldLocks.add(1, ordering: .relaxed)
        defer { heldLocks.subtract(1, ordering: .relaxed) }
        try await Task.sleep(for: .seconds(86_400))
    }

    private func start(_ name: String, _ work: @escaping @Sendable () async throws -> Void) {
        let task = Task {
            do {
                try await work()
            } catch {
                if error is VikError { FileHandle.standardError.write(Data("\(name): \(error)\n".utf8)) }
            }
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
