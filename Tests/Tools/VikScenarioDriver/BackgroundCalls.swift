import Foundation
import Synchronization
import VikClient

/// The calls of the command `begin`, which scenario_driver.py describes. Each method takes a list with commas.
final class BackgroundCalls: Sendable {
    private let tasks = Mutex<[String: Task<Void, Never>]>([:])
    private let finished = Mutex<[String: String]>([:])

    func begin(_ list: String, with db: VikClient) {
        let calls = Self.split(list, at: ",")
        finished.withLock { finished in
            for call in calls { finished[call] = nil }
        }
        for call in calls {
            let task = Task<Void, Never>.detached {
                let result = await Self.result(of: Self.split(call, at: ":"), with: db)
                self.finished.withLock { $0[call] = result }
            }
            tasks.withLock { $0[call] = task }
        }
    }

    func cancel(_ list: String) {
        let all: [String: Task<Void, Never>] = tasks.withLock { $0 }
        for call in Self.split(list, at: ",") { all[call]?.cancel() }
    }

    func results(of list: String) -> String {
        let all: [String: String] = finished.withLock { $0 }
        return Self.split(list, at: ",").map { all[$0] ?? "pending" }.joined(separator: ",")
    }

    private static func split(_ text: String, at separator: Character) -> [String] {
        text.split(separator: separator).map { String($0) }
    }

    private static func result(of words: [String], with db: VikClient) async -> String {
        do {
            return try await run(words[0], key: words[1], number: words.count > 2 ? Int(words[2]) ?? 0 : 0, with: db)
        } catch {
            FileHandle.standardError.write(Data("\(error)\n".utf8))
            let failure = error as? VikError
            let code: String = failure?.code.rawValue ?? "other"
            let mark: String = failure?.outcome == .unknown ? " unknown" : ""
            return (Task.isCancelled ? "cancelled" : "error \(code)") + mark
        }
    }

    private static func run(_ name: String, key: String, number: Int, with db: VikClient) async throws -> String {
        switch name {
        case "get":
            guard let entry = try await db.get(key) else { return "missing" }
            return describe(entry)
        case "put": return String(try await db.put(key, String(repeating: "x", count: number)))
        case "put_if": return String(try await db.put(key, "x", if: .version(UInt64(number))))
        case "delete": return String(try await db.delete(key))
        case "add":
            let result = try await db.transaction { $0.increment(key) }
            return String(result.version)
        default: return "unknown call"
        }
    }

    private static func describe(_ entry: VikClient.Entry) -> String {
        let start = String(decoding: entry.value.data.prefix(16), as: UTF8.self)
        let lease: UInt64 = entry.lease?.id ?? 0
        let lifetime: String = entry.expiresIn.map { "\($0.components.seconds)" } ?? "never"
        let history: String = entry.history.map { "\($0.firstVersion)/\($0.writeCount)" } ?? "none"
        return "\(entry.version) \(entry.value.data.count)=\(start) \(lease) \(lifetime) \(history)"
    }
}
