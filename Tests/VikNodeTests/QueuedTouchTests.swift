import Testing
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// Expiry waits for queued touches (invariant 42), and writes with a TTL wait for expiry. That must not deadlock.
@Suite struct QueuedTouchTests {
    private let node: ShellHarness

    /// Keys 0 to 999 are overdue, about 300 of them have expired, and a large write has used up the credit for TTLs.
    init() throws {
        var options = NodeOptions()
        options.maxRecordsPerEntry = 4
        node = try ShellHarness(options: options)
        _ = send((0..<1_000).map { put($0, ttl: .seconds(1)) })
        node.tick(99)
        step(80)
        _ = send((1_000..<2_000).map { put($0) })
        step(5)
    }

    private func key(_ number: Int) -> [UInt8] { Array("\(10_000 + number)".utf8) }

    private func put(_ number: Int, ttl: ClusterDuration = .seconds(60)) -> Transaction.Operation {
        .put(key: key(number), value: [], .limited(ttl))
    }

    private func touch(_ number: Int) -> Transaction.Operation {
        .touch(key: key(number), ttl: .seconds(60), version: nil)
    }

    private func send(_ operations: [Transaction.Operation]) -> UInt64 {
        node.propose(Proposal(Transaction(then: operations)))
    }

    /// Each step expires at most four keys.
    private func step(_ count: Int) {
        for _ in 0..<count {
            node.tick(running: [.log, .fetch])
            node.runOnce(.apply)
        }
    }

    private func exists(_ number: Int) throws -> Bool {
        try node.engine.view().execute(.get(key: key(number))) != .value(nil)
    }

    private func nextToExpire() throws -> Int { try #require(try (0..<1_000).first(where: exists)) }

    @Test func touchDoesNotDelayTheExpiryOfOtherKeys() throws {
        let next = try nextToExpire()
        let writes = [send([put(999)]), send([touch(999)])]
        step(40)
        #expect(try !exists(next + 40))
        #expect(writes.allSatisfy { node.outcome(of: $0) == nil })
    }

    @Test func throttledWriteIsRejectedIfItBlocksTheTouchOfADueKey() throws {
        let due = try nextToExpire() + 20
        let unrelated = send([put(2_000)])
        let blocker = send([put(due)])
        let renewal = send([touch(due)])
        step(40)
        #expect(node.rejection(of: blocker) == .expiryBehind && node.isWritten(renewal))
        #expect(try exists(due) && !exists(due + 20))
        #expect(node.outcome(of: unrelated) == nil)
    }

    @Test func onlyThrottledWritesAreRejectedFromAChainOfBlockers() throws {
        let due = try nextToExpire() + 20
        let blocker = send([put(2_000)])
        let others = [
            send([.delete(key: key(2_000)), .delete(key: key(2_001))]), send([.delete(key: key(2_001)), touch(due)]),
        ]
        step(40)
        #expect(node.rejection(of: blocker) == .expiryBehind && others.allSatisfy(node.isWritten))
        #expect(try exists(due) && !exists(due + 20))
    }

    @Test func expiryContinuesAfterRepeatedDeadlocks() throws {
        let next = try nextToExpire()
        let keys = [next + 20, next + 20, next + 40]
        let writes = keys.map { (put: send([put($0)]), touch: send([touch($0), touch($0)])) }
        step(60)
        #expect(writes.allSatisfy { node.rejection(of: $0.put) == .expiryBehind && node.isWritten($0.touch) })
        #expect(try keys.allSatisfy(exists) && !exists(next + 60))
    }

    @Test func touchDoesNotExemptItsTransactionFromThrottling() throws {
        let due = try nextToExpire() + 20
        let write = send([touch(due), put(2_000)])
        step(40)
        #expect(node.rejection(of: write) == .expiryBehind)
        #expect(try !exists(2_000) && !exists(due + 20))
    }
}
