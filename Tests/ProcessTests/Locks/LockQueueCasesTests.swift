import Foundation
import Testing
import VikClient
import VikTestSupport

extension ProcessTests {
    /// Runs the cases of docs/lock-protocol.md with the Swift client and with etcd's route.
    @Suite(.ownThreads) struct LockQueueCasesTests {
        enum Waiter: CaseIterable {
            case swiftClient
            case etcdRoute
        }

        private struct Cases: Decodable {
            struct Name: Decodable {
                let lock: String
                let prefix: String
            }

            struct Queue: Decodable {
                let rule: String
                let lock: String
                let before: [String]
                let after: [String]
            }

            let ticket: String
            let names: [Name]
            let queues: [Queue]
        }

        private let cases: Cases
        private let node: SingleNode
        private let db: VikClient

        init() throws {
            let text = TextFile.read(Repository.root + "/Tests/Fixtures/lock-queue.json")
            cases = try JSONDecoder().decode(Cases.self, from: Data(text.utf8))
            node = try SingleNode()
            db = VikClient(["127.0.0.1:\(node.process.apiPort)"])
        }

        private func tickets() async throws -> [String] {
            let keys: [String] = try await db.scan(prefix: ".vikdb/waiters/").reduce(into: []) {
                $0.append($1.key.description)
            }
            return keys.filter { !$0.hasSuffix("/holder") }
        }

        /// Waits for the lock, and returns the tickets of all queues while it is held.
        private func ticketsWhileHolding(_ lock: String, as waiter: Waiter) async throws -> [String] {
            switch waiter {
            case .swiftClient:
                return try await db.withLock(lock, wait: .seconds(60)) { _ in try await tickets() }
            case .etcdRoute:
                let granted = try await post("lock", #"{"name":"\#(lock.base64)"}"#)
                let key = try #require(granted.firstMatch(of: /"key":"[^"]*"/))
                let tickets = try await tickets()
                _ = try await post("unlock", "{\(key.output)}")
                return tickets
            }
        }

        /// On a thread of its own, because the request blocks.
        private func post(_ route: String, _ body: String) async throws -> String {
            try await withCheckedThrowingContinuation { continuation in
                Thread.detachNewThread {
                    let client = node.process.client(timeout: 60)
                    let answer = Result { try client.request("POST", "/v3/lock/" + route, body: body) }
                    continuation.resume(with: answer.map { String(decoding: $0.body, as: UTF8.self) })
                }
            }
        }

        @Test(arguments: Waiter.allCases) func waiterKeepsOneTicketUntilItHasTheLock(waiter: Waiter) async throws {
            for name in cases.names {
                try await db.put(name.lock, "someone", expires: .after(.seconds(600)))
                let holder = Task { try await ticketsWhileHolding(name.lock, as: waiter) }
                try await eventually("a ticket") { try await tickets().count == 1 }
                let ticket = try #require(try await tickets().first)
                #expect(ticket.hasPrefix(name.prefix))
                #expect(try ticket.dropFirst(name.prefix.count).wholeMatch(of: Regex(cases.ticket)) != nil)
                try await db.delete(name.lock)
                #expect(try await holder.value == [])
            }
        }

        @Test(arguments: Waiter.allCases) func waiterEvictsOnlyTheDeadWaitersOfItsLock(waiter: Waiter) async throws {
            for queue in cases.queues {
                for key in queue.before { try await db.put(key, "") }
                let remaining = try await ticketsWhileHolding(queue.lock, as: waiter)
                #expect(remaining == queue.after.sorted(), "\(queue.rule)")
                for key in remaining { try await db.delete(key) }
            }
        }
    }
}
