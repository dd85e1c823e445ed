import Glibc
import Testing
import VikClient
import VikTestSupport

extension ProcessTests {
    /// The order and the cost of waiting for a lock.
    @Suite(.ownThreads) struct LockQueueTests {
        private let node: SingleNode
        private let db: VikClient

        init() throws {
            node = try SingleNode()
            db = VikClient(["127.0.0.1:\(node.process.apiPort)"])
        }

        private func newClient() -> VikClient { VikClient(["127.0.0.1:\(node.process.apiPort)"]) }

        private func waitForTickets(_ count: Int) async throws {
            try await eventually("\(count) tickets") { try await db.scan(prefix: ".vikdb/waiters/").count() == count }
        }

        /// The first holder stands for a client that knows nothing of the queue.
        @Test(.tags(.realTime)) func waitersAreServedInOrderAtAConstantCost() async throws {
            try await db.put("lock", "someone")
            let order = Shared<[Int]>([])
            var waiters: [Task<Void, any Error>] = []
            for number in 0..<40 {
                let waiter = Task {
                    // No renewal falls due, which would add to the cost.
                    try await newClient().withLock("lock", ttl: .seconds(3_600)) { _ in
                        order.change { $0.append(number) }
                    }
                }
                waiters.append(waiter)
                try await waitForTickets(number + 1)
            }
            waiters[20].cancel()
            try await waitForTickets(39)
            let before = try await db.delete("lock")
            for waiter in waiters { _ = await waiter.result }
            #expect(order.value == Array(0..<20) + Array(21..<40))
            // A transaction and a revocation each, and some checks for stalled waiters if the machine is slow. Waking
            // them all would take some 800.
            let entries = try await db.put("mark", "") - before
            #expect(entries < 200)
            #expect(try await db.scan().count() == 1)
            #expect(try await db.leases().isEmpty)
        }

        @Test func deadWaitersDoNotHoldUpTheQueueUntilTheyExpire() async throws {
            try await db.put("lock", "someone")
            let logs = TemporaryDirectory()
            defer { extendLifetime(logs) }
            let arguments = [
                "lock", "lock", "-ttl", "1h", "-endpoints", "127.0.0.1:\(node.process.apiPort)", "--", "true",
            ]
            let dead = try (0..<2).map { try ChildProcess(Program.vikdb, arguments, logs: "\(logs.path)/\($0)") }
            try await waitForTickets(2)
            dead[0].kill()
            dead[1].signal(SIGSTOP)
            // The others' tickets would expire only after an hour.
            let waiter = Task { try await newClient().withLock("lock", wait: .seconds(hangTimeout)) { _ in true } }
            try await waitForTickets(3)
            try await db.delete("lock")
            #expect(try await waiter.value)
            // Having lost its place does not cost it its turn.
            dead[1].signal(SIGCONT)
            #expect(try dead[1].wait() == .code(0))
        }

        @Test func aNameTooLongForATicketStillLocks() async throws {
            let name = String(repeating: "a", count: 4_096)
            try await db.put(name, "someone", expires: .after(.seconds(1)))
            #expect(try await db.withLock(name, wait: .seconds(hangTimeout)) { _ in true })
        }

        @Test func locksWhoseNamesOverlapHaveSeparateQueues() async throws {
            try await db.put("a/0", "someone")
            let waiter = Task { try await newClient().withLock("a/0") { _ in } }
            defer { waiter.cancel() }
            try await waitForTickets(1)
            try await db.withLock("a", wait: .seconds(hangTimeout)) { _ in }
            // In a shared queue, the ticket ahead would have been evicted as that of a dead waiter.
            try await waitForTickets(1)
        }
    }
}
