import Testing
import VikNode
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// A write whose request does not bound its work is read ahead and measured before it is proposed.
@Suite struct PrefetchTests {
    private static let keys = (0..<400).map { Array("key\($0)".utf8) }
    private static let batch = Transaction(then: keys.map { .put(key: $0, value: [1], .limited(.seconds(1))) })

    private static func touch(_ key: String) -> Proposal {
        Proposal(Transaction(then: [.touch(key: Array(key.utf8), ttl: .seconds(60), version: nil)]))
    }

    /// A standalone node that has ``keys`` in a table, each in a block of its own, and none in the cache.
    private static func coldNode(
        cacheBytes: Int = EngineOptions().blockCacheBytes, compression: BlockCompression = .none,
        _ lifetime: (ShellHarness) -> Lifetime = { _ in .unlimited }
    ) throws -> ShellHarness {
        var engineOptions = EngineOptions()
        engineOptions.blockCacheBytes = cacheBytes
        engineOptions.compression = compression
        let node = try ShellHarness(options: NodeOptions(), engineOptions: engineOptions)
        let value = [UInt8](repeating: 7, count: 5_000)
        let lifetime = lifetime(node)
        _ = node.propose(Proposal(Transaction(then: keys.map { .put(key: $0, value: value, lifetime) })))
        // The search for stale records would warm the cache if it came later.
        node.tick(150)
        node.engine.requestFlush()
        node.run(.background)
        return node
    }

    /// How many blocks the apply lane reads itself for the entries that are proposed by now.
    private static func missesOfApplying(_ node: ShellHarness) -> UInt64 {
        node.holdsPrefetch = true
        let misses = node.engine.statistics.blockCache.misses
        let applied = node.engine.appliedIndex
        node.run(.log, .apply)
        #expect(node.engine.appliedIndex > applied)
        return node.engine.statistics.blockCache.misses - misses
    }

    @Test(.needsReleaseBuild) func otherWritesPassALargeTransactionWhileItsKeysAreRead() throws {
        let node = try Self.coldNode()
        node.holdsPrefetch = true
        let batch = node.propose(Proposal(Self.batch))
        let other = node.put("other", bytes: 1)
        let same = node.put("key7", bytes: 1)
        node.run(.log, .apply)
        #expect(node.isWritten(other) && node.outcome(of: batch) == nil && node.outcome(of: same) == nil)
        node.runOnce(.prefetch)
        #expect(node.waitingJobs(.prefetch) > 8)
        node.run(.prefetch)
        #expect(Self.missesOfApplying(node) < 5)
        #expect(try #require(node.version(of: batch)) < #require(node.version(of: same)))
    }

    @Test func keysOfARangeDeleteAreReadBeforeItIsProposed() throws {
        let node = try Self.coldNode()
        _ = node.propose(Proposal(Transaction(then: [.deleteRange(start: [0], end: [], limit: nil)])))
        node.run(.prefetch)
        #expect(Self.missesOfApplying(node) < 5)
    }

    @Test func coldGetsOfASmallTransactionAreReadBeforeItIsProposed() throws {
        let node = try Self.coldNode()
        let gets = TransactionReads(then: Self.keys.prefix(20).map { .init(key: $0, place: 0) }, maxBytes: 1 << 20)
        _ = node.propose(Proposal(Transaction(then: [.put(key: [1], value: [])]), reads: gets))
        node.run(.prefetch)
        #expect(Self.missesOfApplying(node) == 0)
    }

    @Test func smallTransactionIsPrefetchedOnlyIfItsKeysAreNotInMemory() throws {
        let node = try Self.coldNode()
        func isProposedAtOnce() -> Bool {
            node.holdsPrefetch = true
            let last = node.core.lastIndex
            let conditions = Self.keys.prefix(20).map { Transaction.Condition(key: $0, .number(.writes, .equal, [1])) }
            _ = node.propose(Proposal(Transaction(conditions: conditions, then: [.delete(key: [1])])))
            node.run(.log)
            defer { node.run(.prefetch, .log, .apply) }
            return node.core.lastIndex > last
        }
        #expect(!isProposedAtOnce())
        #expect(isProposedAtOnce())
    }

    /// The last three read more than may be read ahead, which must not hold up the range delete that blocks them.
    @Test func transactionsThatShareAKeyAreReadTogetherButKeepTheirOrder() throws {
        let node = try Self.coldNode(cacheBytes: 64 << 10)
        node.holdsPrefetch = true
        var proposals = (0..<4).map { number in
            let keys = Self.keys.dropFirst(20 * number).prefix(20)
            let gets = TransactionReads(then: keys.map { .init(key: $0, place: 0) }, maxBytes: 1 << 20)
            return Proposal(Transaction(then: [.put(key: [1], value: [])]), reads: gets)
        }
        proposals.insert(Proposal(Transaction(then: [.deleteRange(start: [1], end: [2], limit: nil)])), at: 1)
        let writes = proposals.map { node.propose($0) }
        node.run(.log)
        #expect(node.waitingJobs(.prefetch) == 4)
        while node.waitingJobs(.prefetch) > 1 { node.runNewest(.prefetch) }
        node.run(.log, .apply)
        #expect(writes.allSatisfy { node.outcome(of: $0) == nil })
        node.run(.prefetch, .log, .apply)
        let versions = writes.compactMap { node.version(of: $0) }
        #expect(versions.count == writes.count && versions == versions.sorted())
    }

    @Test func bytesThatARangeDeleteHasReadTakeRoomInTheWindow() throws {
        let node = try Self.coldNode()
        node.tick(300)
        _ = node.propose(Proposal(Transaction(then: [.deleteRange(start: Self.keys[0], end: [], limit: nil)])))
        node.run(.log)
        let last = node.core.lastIndex
        _ = node.put("bulk", bytes: 50_000)
        node.run(.log)
        #expect(node.core.lastIndex == last)
    }

    @Test func compressedBlocksCountAtTheirFullSize() throws {
        let node = try Self.coldNode(compression: .zlib)
        let delete = Proposal(Transaction(then: [.deleteRange(start: [0], end: [], limit: nil)]))
        let work = try #require(try node.engine.view().trialRun(of: delete))
        #expect(work.readBytes > 300 * 5_000)
    }

    @Test func wholeRangeOfALoggedEntryIsReadAhead() throws {
        let node = try Self.coldNode()
        let view = node.engine.view()
        let delete = Transaction(then: [.deleteRange(start: [0], end: [], limit: nil)])
        try view.prefetch(try view.lookups(of: .transaction, delete.encoded()))
        #expect(node.engine.statistics.blockCache.bytes > 400 * 5_000)
    }

    @Test func oneEntryExpiresNoMoreColdKeysThanStayInTheCache() throws {
        let node = try Self.coldNode(cacheBytes: 1 << 20) { _ in .limited(.seconds(3)) }
        var expired: [UInt64] = [0]
        for _ in 0..<300 where expired.last != 400 {
            node.tick(running: [.log, .fetch])
            node.runOnce(.apply)
            expired.append(node.engine.statistics.counters.endedKeys)
        }
        #expect(expired.last == 400)
        #expect(zip(expired, expired.dropFirst()).allSatisfy { $1 - $0 <= 100 })
    }

    @Test func keysOfALeaseAreReadBeforeItIsRevoked() throws {
        var lease: LeaseID = 0
        let node = try Self.coldNode { node in
            let grant = node.propose(Proposal(LeaseCommand.grant(ttl: .seconds(60))))
            node.run(.log, .apply)
            lease = node.lease(grantedBy: grant) ?? 0
            return .leased(lease)
        }
        _ = node.propose(Proposal(LeaseCommand.end(lease)))
        node.run(.prefetch)
        #expect(Self.missesOfApplying(node) < 5)
        #expect(try node.engine.view().execute(.get(key: Self.keys[0])) == .value(nil))
    }

    @Test func keysAreReadBeforeTheirExpiryIsProposed() throws {
        let node = try Self.coldNode { _ in .limited(.seconds(3)) }
        for _ in 0..<300 where node.engine.statistics.blockCache.misses < 100 {
            node.run(.log, .apply)
            node.tick(running: [.fetch])
        }
        #expect(node.engine.statistics.counters.endedKeys == 0)
        #expect(Self.missesOfApplying(node) < 5)
        #expect(node.engine.statistics.counters.endedKeys == 400)
    }

    @Test func keysThatHaveMovedSinceTheirPrefetchAreReadAgainWhileTheirEntryWaits() throws {
        let node = try Self.coldNode()
        _ = node.propose(
            Proposal(Transaction(then: Self.keys.map { .put(key: $0, value: .init(repeating: 1, count: 5_000)) })))
        node.run(.log, .apply)
        _ = node.propose(Proposal(Self.batch))
        node.tick(running: [.log])
        node.engine.requestFlush()
        node.run(.background)
        node.tick(5, running: [.log])
        #expect(Self.missesOfApplying(node) < 5)
    }

    @Test func rangeThatExceedsTheCacheIsNotReadAgainAndAgainWhileItsEntryWaits() throws {
        let node = try Self.coldNode(cacheBytes: 1 << 20)
        _ = node.propose(Proposal(Transaction(then: [.deleteRange(start: Self.keys[0], end: [], limit: nil)])))
        node.tick(10, running: [.log])
        let misses = node.engine.statistics.blockCache.misses
        node.tick(10, running: [.log])
        #expect(node.core.commit > node.engine.appliedIndex)
        #expect(node.engine.statistics.blockCache.misses == misses)
    }

    @Test func touchesOfLargeValuesTakeTheirSizeOfTheWindow() throws {
        let node = try ShellHarness(options: NodeOptions())
        for number in 0..<8 { _ = node.put("file\(number)", bytes: 1_000_000) }
        node.run(.log, .apply)
        node.tick(300)
        let touches = (0..<8).map { node.propose(Self.touch("file\($0)")) }
        node.run(.log)
        #expect(node.core.lastIndex - node.engine.appliedIndex < 6)
        node.run(.log, .apply)
        #expect(touches.allSatisfy(node.isWritten))
    }

    @Test func writeWhoseKeysTakeTooLongToReadIsServedAnyway() throws {
        let node = try Self.coldNode()
        node.holdsPrefetch = true
        let last = node.core.lastIndex
        let batch = node.propose(Proposal(Self.batch))
        node.tick(NodeOptions().maxQueueTime.ticks - 60)
        #expect(node.core.lastIndex == last)
        node.tick(20)
        #expect(node.isWritten(batch))
    }

    @Test func latePrefetchResultDoesNotReleaseAnotherWrite() throws {
        let node = try ShellHarness()
        node.holdsPrefetch = true
        let first = node.propose(Self.touch("a"))
        node.tick(ShellHarness.impatient.maxQueueTime.ticks)
        let second = node.propose(Self.touch("b"))
        node.run(.log)
        #expect(node.isWritten(first))
        node.runOldest(.prefetch)
        node.run(.log, .apply)
        #expect(node.outcome(of: second) == nil)
        node.run(.prefetch, .log, .apply)
        #expect(node.isWritten(second))
    }

    @Test func revocationDoesNotWaitForThePrefetchesOfOtherWrites() throws {
        let node = try ShellHarness()
        node.holdsPrefetch = true
        for number in 0..<100 { _ = node.propose(Self.touch("key\(number)")) }
        node.run(.log)
        #expect(node.waitingJobs(.prefetch) < Lane.maxPrefetchJobs / 2)
        let revocation = node.propose(Proposal(LeaseCommand.end(1)))
        node.run(.log)
        node.runNewest(.prefetch)
        node.run(.log, .apply)
        #expect(node.isWritten(revocation))
    }
}
