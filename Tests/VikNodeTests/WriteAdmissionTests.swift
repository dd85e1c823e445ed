import NIOCore
import Testing
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// The order in which waiting writes enter the log (invariant 45).
@Suite struct WriteAdmissionTests {
    private static let bulk = 50_000

    /// A standalone node whose window is full: it has one bulk write that is not applied yet.
    private static func busyNode(
        window: Int = 1, _ change: (inout NodeOptions) -> Void = { _ in }
    ) throws -> ShellHarness {
        var options = ShellHarness.impatient
        options.windowBytes = window...window
        change(&options)
        let node = try ShellHarness(options: options)
        _ = node.put("first", bytes: bulk)
        node.run(.log)
        return node
    }

    /// Applies everything, and returns the writes in the order of their entries.
    private static func logOrder(_ writes: [UInt64], _ node: ShellHarness) throws -> [UInt64] {
        node.run(.log, .apply)
        return try writes.map { ($0, try #require(node.version(of: $0))) }.sorted { $0.1 < $1.1 }.map(\.0)
    }

    @Test(.needsReleaseBuild, arguments: [LeaseCommand.renew([1]), .end(1)])
    func leaseCommandDoesNotWaitForTheWindow(command: LeaseCommand) throws {
        let node = try Self.busyNode()
        let last = node.core.lastIndex
        let writes = [node.put("a", bytes: Self.bulk), node.put("b", bytes: 1), node.propose(Proposal(command))]
        node.run(.log)
        #expect(node.core.lastIndex > last)
        #expect(try Self.logOrder(writes, node).first == writes[2])
    }

    @Test func smallWriteOvertakesBulkWrites() throws {
        let node = try Self.busyNode()
        let writes = (0..<10).map { node.put("bulk\($0)", bytes: Self.bulk) } + [node.put("small", bytes: 1)]
        #expect(try Self.logOrder(writes, node) == [writes[10]] + writes[..<10])
    }

    @Test func smallWritesHaveAPartOfTheWindowThatBulkWritesCannotTake() throws {
        let node = try Self.busyNode(window: 40_000)
        let last = node.core.lastIndex
        _ = [node.put("bulk", bytes: Self.bulk)] + (0..<20).map { node.put("small\($0)", bytes: 2_000) }
        node.run(.log)
        #expect(node.core.lastIndex == last + 5)
    }

    @Test func smallWritesDoNotStarveABulkWrite() throws {
        let node = try Self.busyNode()
        let bulk = node.put("bulk", bytes: Self.bulk, token: 1)
        let small = (0..<100).map { node.put("small\($0)", bytes: 2_000, token: 2) }
        let position = try #require(try Self.logOrder([bulk] + small, node).firstIndex(of: bulk))
        #expect((15...30).contains(position))
    }

    @Test func largeWriteIsAdmittedAlthoughItsShareIsTooSmall() throws {
        let node = try Self.busyNode()
        _ = (0..<200).map { node.put("small\($0)", bytes: 2_000) }
        let large = node.put("large", bytes: 500_000)
        // One write is applied per tick.
        for _ in 0..<ShellHarness.impatient.maxQueueTime.ticks - 5 {
            node.tick(running: [.log])
            node.runOnce(.apply)
        }
        #expect(node.isWritten(large))
    }

    @Test func windowShrinksToOneWriteWhileApplyingIsSlow() throws {
        let node = try ShellHarness(options: NodeOptions())
        /// How many of five writes are proposed at once.
        func proposedAtOnce() -> Int {
            let last = node.core.lastIndex
            _ = (0..<5).map { node.put("key\($0)", bytes: Self.bulk) }
            node.run(.log)
            defer { node.run(.log, .apply) }
            return Int(node.core.lastIndex - last)
        }
        #expect(proposedAtOnce() == 5)
        _ = node.put("slow", bytes: Self.bulk)
        node.tick(100, running: [.log])
        node.run(.apply)
        #expect(proposedAtOnce() == 1)
        for _ in 0..<3 { _ = proposedAtOnce() }
        #expect(proposedAtOnce() == 5)
    }

    @Test func tokensGetEqualSharesWhateverTheirNumberOfConnections() throws {
        let node = try Self.busyNode()
        let many = (0..<40).map { node.put("a\($0)", bytes: Self.bulk, token: 1) }
        let few = (0..<10).map { node.put("b\($0)", bytes: Self.bulk, token: 2) }
        #expect(try Self.logOrder(many + few, node).prefix(20).count(where: few.contains) == 10)
    }

    @Test func tokensShareTheReservedCapacity() throws {
        let node = try Self.busyNode()
        func renew(as token: TokenID) -> UInt64 {
            var proposal = Proposal(LeaseCommand.renew([1]))
            proposal.stamp.token = token
            return node.propose(proposal)
        }
        let flood = (0..<50).map { _ in renew(as: 1) }
        let single = renew(as: 2)
        #expect(try Self.logOrder(flood + [single], node).prefix(4).contains(single))
    }

    @Test(
        .needsReleaseBuild,
        arguments: [
            Proposal(.command, Command.put(key: Array("key".utf8), value: [1])),
            Proposal(Transaction(then: [.delete(key: Array("key".utf8))])),
            Proposal(Transaction(then: [], otherwise: [.put(key: Array("key".utf8), value: [])])),
            Proposal(Transaction(then: [.deleteRange(start: Array("k".utf8), end: Array("l".utf8), limit: nil)])),
        ])
    func writeNeverOvertakesAnEarlierOneToTheSameKey(later: Proposal) throws {
        let node = try Self.busyNode()
        let earlier = ["a", "b", "c", "key"].map { node.put($0, bytes: Self.bulk, token: 1) }
        let same = node.propose(later)
        let other = node.put("other", bytes: 1)
        #expect(try Self.logOrder(earlier + [same, other], node) == [other] + earlier + [same])
    }

    @Test func rangeDeleteOfOneKeyIsNotMeasured() throws {
        let node = try Self.busyNode(window: 40_000)
        node.holdsPrefetch = true
        let last = node.core.lastIndex
        _ = node.propose(Proposal(Transaction(then: [.deleteRange(start: [1], end: [2], limit: 5)])))
        node.run(.log)
        #expect(node.core.lastIndex == last)
        _ = node.propose(Proposal(Transaction(then: [.deleteRange(start: [5], end: [5, 0], limit: nil)])))
        node.run(.log)
        #expect(node.core.lastIndex > last)
    }

    @Test(arguments: [0, 200]) func rangeDeleteIsASmallWriteIfItFindsFewKeys(keys: Int) throws {
        var options = ShellHarness.impatient
        options.windowBytes = 40_000...40_000
        let node = try ShellHarness(options: options)
        for number in 0..<keys { _ = node.put("ticket\(number)", bytes: 1) }
        node.run(.log, .apply)
        _ = node.put("bulk", bytes: Self.bulk)
        node.run(.log)
        let last = node.core.lastIndex
        let tickets = KeyRange(prefix: Array("ticket".utf8))
        _ = node.propose(
            Proposal(Transaction(then: [.deleteRange(start: tickets.start, end: tickets.end, limit: nil)])))
        node.run(.log)
        #expect((node.core.lastIndex > last) == (keys == 0))
    }

    @Test func waitingRangeDeletesAreLimitedInNumber() throws {
        let node = try Self.busyNode { $0.raft.maxUncommittedBytes = 1 << 20 }
        let deletes = (0..<30).map { (key: UInt8) in
            node.propose(Proposal(Transaction(then: [.deleteRange(start: [key], end: [key + 1], limit: nil)])))
        }
        node.run(.log)
        #expect(deletes.count { node.outcome(of: $0) == nil } == 16)
    }

    @Test func writeNeverOvertakesAnEarlierRangeDeleteThatIncludesItsKey() throws {
        let node = try Self.busyNode()
        let range = node.propose(Proposal(Transaction(then: [.deleteRange(start: [0x6B], end: [], limit: nil)])))
        let inside = node.put("key", bytes: 1)
        let outside = node.put("a", bytes: 1)
        #expect(try Self.logOrder([range, inside, outside], node) == [outside, range, inside])
    }

    @Test func writesOfManyTokensToOneKeyAreAllAppliedInOrder() throws {
        let node = try Self.busyNode()
        let writes = (0..<200).map { node.put("key", bytes: $0 % 7 == 0 ? Self.bulk : 1, token: TokenID($0 % 3)) }
        #expect(try Self.logOrder(writes, node) == writes)
    }

    @Test func writeThatWaitsTooLongIsRejectedAndNeverApplied() throws {
        let node = try Self.busyNode()
        let last = node.core.lastIndex
        let write = node.put("key", bytes: Self.bulk)
        node.tick(ShellHarness.impatient.maxQueueTime.ticks - 1, running: [.log])
        #expect(node.outcome(of: write) == nil && node.metrics.queuedWrites == 1)
        node.tick(1, running: [.log])
        #expect(node.rejection(of: write) == .overloaded)
        node.tick(5)
        #expect(node.core.lastIndex == last && node.metrics.queuedWrites == 0)
    }

    @Test func writeIsRejectedAtOnceIfThoseAheadOfItAreAboutToTimeOut() throws {
        let node = try Self.busyNode()
        _ = node.put("a", bytes: Self.bulk)
        node.tick(ShellHarness.impatient.maxQueueTime.ticks - 3, running: [.log])
        let bulk = node.put("b", bytes: Self.bulk)
        let small = node.put("c", bytes: 1)
        node.run()
        #expect(node.rejection(of: bulk) == .overloaded && node.outcome(of: small) == nil)
    }

    @Test func writeIsNotRejectedBecauseAnUnrelatedOneHasWaitedForItsKey() throws {
        let node = try Self.busyNode()
        _ = [node.put("a", bytes: Self.bulk), node.put("a", bytes: 1)]
        node.tick(ShellHarness.impatient.maxQueueTime.ticks - 3, running: [.log])
        // The bulk write is released, which unblocks the small one, but leaves no room in the window for it.
        node.runOnce(.apply)
        let write = node.put("b", bytes: 1)
        node.run(.log, .apply)
        #expect(node.isWritten(write))
    }

    @Test func waitingWriteIsDroppedOnceItsClientHasLeft() throws {
        let node = try Self.busyNode()
        let left = node.put("a", bytes: Self.bulk)
        let stays = node.put("b", bytes: Self.bulk)
        node.abandon(left)
        node.tick(2)
        #expect(node.rejection(of: left) == .overloaded && node.isWritten(stays))
        #expect(try node.engine.view().execute(.get(key: [0x61])) == .value(nil))
    }

    @Test func expiryDoesNotOvertakeATouchThatWaits() throws {
        var options = NodeOptions()
        options.windowBytes = 1...1
        let node = try ShellHarness(options: options)
        _ = node.propose(Proposal(Transaction(then: [.put(key: [1], value: [], .limited(.seconds(1)))])))
        node.tick(90)
        _ = node.put("bulk", bytes: Self.bulk)
        _ = node.propose(Proposal(Transaction(then: [.touch(key: [1], ttl: .seconds(60), version: nil)])))
        node.tick(60, running: [.log, .fetch])
        node.tick(60)
        #expect(try node.engine.view().execute(.get(key: [1])) != .value(nil))
    }

    @Test func writesThatAddDeadlinesWaitWhileExpiryIsOverdue() throws {
        var options = NodeOptions()
        options.maxRecordsPerEntry = 4
        let node = try ShellHarness(options: options)
        func put(_ keys: Range<Int>) -> UInt64 {
            let puts = keys.map {
                Transaction.Operation.put(key: Array("\($0)".utf8), value: [], .limited(.seconds(1)))
            }
            return node.propose(Proposal(Transaction(then: puts)))
        }
        _ = put(0..<1_000)
        node.tick(99)
        /// Expires at most four keys.
        func step() {
            node.tick(running: [.log, .fetch])
            node.runOnce(.apply)
        }
        for _ in 0..<80 { step() }
        let limited = (0..<2).map { put(1_000 + 50 * $0..<1_050 + 50 * $0) }
        let plain = node.put("plain", bytes: 1)
        for _ in 0..<10 { step() }
        #expect(node.isWritten(plain) && node.outcome(of: limited[1]) == nil && node.metrics.throttledWrites > 0)
        for _ in 0..<100 { step() }
        #expect(limited.allSatisfy(node.isWritten))
    }

    @Test func timeDoesNotCountWhileRenewalsAreRejected() throws {
        let node = try Self.busyNode { $0.maxWaitingWrites = 2 }
        let before = node.metrics.clockStandstill
        for _ in 0..<10 {
            for _ in 0..<5 { _ = node.propose(Proposal(LeaseCommand.renew([1]))) }
            node.tick(running: [.log])
        }
        #expect(node.metrics.clockStandstill >= before + .milliseconds(70))
    }

    @Test func fullQueueRejectsWritesOfTheLargestShare() throws {
        let node = try Self.busyNode { $0.maxWaitingWrites = 11 }
        let flood = (0..<12).map { node.put("a\($0)", bytes: 1, token: 1) }
        let other = node.put("b", bytes: 1, token: 2)
        let renewal = node.propose(Proposal(LeaseCommand.renew([1])))
        node.run(.log, .apply)
        #expect(node.isWritten(other) && node.isWritten(renewal))
        #expect(flood.filter { node.rejection(of: $0) == .overloaded } == Array(flood[9...]))
    }
}

extension ShellHarness {
    func put(_ key: String, bytes: Int, token: TokenID = 0, forwards: Bool = false) -> UInt64 {
        var proposal = Proposal(.command, Command.put(key: Array(key.utf8), value: Array(repeating: 7, count: bytes)))
        proposal.stamp.token = token
        proposal.mayBeForwarded = forwards
        return propose(proposal)
    }
}
