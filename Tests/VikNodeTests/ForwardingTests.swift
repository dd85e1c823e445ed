import NIOCore
import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Writes that a follower forwards to its leader.
@Suite struct ForwardingTests {
    private static func follower(_ options: NodeOptions = ShellHarness.impatient) throws -> ShellHarness {
        let node = try ShellHarness(members: 3, options: options)
        node.step(Self.firstAppend(to: node), from: 2)
        node.run(.log, .apply)
        _ = node.peers.take(to: 2)
        return node
    }

    /// Forwarded writes require cluster level 2.
    private static func firstAppend(to node: ShellHarness, level: Level = .transactions) -> Message {
        let configuration = node.configuration.raising(to: level)
        return .append(
            AppendRequest(
                term: 1, previousIndex: 0, previousTerm: 0, commit: 1,
                entries: [Entry(index: 1, term: 1, kind: .configuration, payload: configuration.encoded())]))
    }

    private static func put(_ bytes: Int = 1) -> Proposal {
        forwarded(Proposal(.command, Command.put(key: [1], value: [UInt8](repeating: 0, count: bytes))))
    }

    private static func forwarded(_ proposal: Proposal) -> Proposal {
        var proposal = proposal
        proposal.mayBeForwarded = true
        return proposal
    }

    private static func sent(by node: ShellHarness, to number: Int = 2) -> [ForwardedWrite] {
        node.peers.take(to: number).compactMap { if case .forwardedWrite(let write) = $0 { write } else { nil } }
    }

    @Test func onlyTheLeadersReplyCompletesAForwardedWrite() throws {
        let node = try Self.follower()
        let requestID = node.propose(Self.put())
        node.run()
        let write = try #require(Self.sent(by: node).first)
        #expect(write.proposal.kind == .command && write.proposal.payload == Self.put().payload)
        // No other member can respond to it.
        node.step(.forwardedReply(ForwardedReply(id: write.id, outcome: .applied(7))), from: 3)
        #expect(node.outcome(of: requestID) == nil)
        node.step(.forwardedReply(ForwardedReply(id: write.id, outcome: .applied(9))), from: 2)
        guard case .written(9, .applied)? = node.outcome(of: requestID) else {
            Issue.record("\(String(describing: node.outcome(of: requestID)))")
            return
        }
    }

    /// Serializable reads on etcd's routes wait for that index.
    @Test func renewalDoesNotAdvanceTheForwardedIndex() throws {
        let node = try ShellHarness(members: 3)
        node.step(Self.firstAppend(to: node, level: .lifetimes), from: 2)
        node.run(.log, .apply)
        func forward(_ proposal: Proposal, answeredWith outcome: ForwardedReply.Outcome) throws {
            let requestID = node.propose(proposal)
            node.run()
            let write = try #require(Self.sent(by: node).first)
            node.step(.forwardedReply(ForwardedReply(id: write.id, outcome: outcome)), from: 2)
            node.run()
            #expect(node.isWritten(requestID))
        }
        try forward(Self.put(), answeredWith: .applied(7))
        let renewal = Self.forwarded(Proposal(LeaseCommand.renew([5])))
        try forward(renewal, answeredWith: .leased(9, .renewed(shortestTTL: .seconds(5), gone: [])))
        #expect(node.status.forwardedIndex == 7)
    }

    @Test func largeRenewalsThatAwaitTheirRepliesHoldUpNoOther() throws {
        let node = try ShellHarness(members: 3)
        node.step(Self.firstAppend(to: node, level: .lifetimes), from: 2)
        node.run(.log, .apply)
        for count in [1_000, 1_000, 1_000, 1] {
            _ = node.propose(Self.forwarded(Proposal(LeaseCommand.renew(Array(repeating: 5, count: count)))))
            node.run()
        }
        #expect(Self.sent(by: node).count == 4)
    }

    /// Like any write, it waits for a leader. It is then forwarded instead of redirected.
    @Test func writeIsForwardedOnceALeaderIsKnown() throws {
        let node = try ShellHarness(members: 3)
        let requestID = node.propose(Self.put())
        node.run()
        #expect(node.outcome(of: requestID) == nil && Self.sent(by: node).isEmpty)
        node.step(Self.firstAppend(to: node), from: 2)
        node.run(.log, .apply)
        #expect(Self.sent(by: node).count == 1 && node.outcome(of: requestID) == nil)
    }

    @Test func brokenConnectionMakesTheOutcomeUnknown() throws {
        let node = try Self.follower()
        let requestID = node.propose(Self.put())
        node.run()
        node.handle(.peer(.appendsCutOff(ShellHarness.member(2))))
        guard case .unknown(.connectionLost)? = node.outcome(of: requestID) else {
            Issue.record("\(String(describing: node.outcome(of: requestID)))")
            return
        }
        // Perhaps the leader has crashed, so the next write waits for one that can be reached.
        _ = Self.sent(by: node)
        let next = node.propose(Self.put())
        node.run()
        #expect(node.outcome(of: next) == nil && Self.sent(by: node).isEmpty)
        node.handle(.peer(.appendsOpened(ShellHarness.member(2))))
        node.run()
        #expect(node.outcome(of: next) == nil && Self.sent(by: node).count == 1)
    }

    @Test func aWriteStopsWaitingForADeposedLeader() throws {
        var options = ShellHarness.impatient
        options.requestWait = 500
        let node = try Self.follower(options)
        var resendable = Self.put()
        resendable.mayBeResent = true
        let early = node.propose(resendable)
        let late = node.propose(Self.put())
        node.run()
        func follow(for ticks: Int) {
            for _ in 0..<ticks {
                node.step(.heartbeat(Heartbeat(term: 2, commit: 1, round: 0)), from: 3)
                node.tick()
            }
        }
        follow(for: 2 * options.raft.heartbeatInterval.ticks + 1)
        #expect(node.outcome(of: early)?.isLeadershipLost == true && node.outcome(of: late) == nil)
        follow(for: options.raft.electionTimeouts.upperBound.ticks)
        #expect(node.outcome(of: late)?.isLeadershipLost == true)
    }

    /// Replies travel on the leader's connection to this node, which may open later than the one for the writes.
    @Test func writeStopsWaitingSoonAfterTheLeaderReconnects() throws {
        var options = ShellHarness.impatient
        options.requestWait = 500
        let node = try Self.follower(options)
        func follow(for ticks: Int) {
            for _ in 0..<ticks {
                node.step(.heartbeat(Heartbeat(term: 1, commit: 1, round: 0)), from: 2)
                node.tick()
            }
        }
        let answered = node.propose(Self.put())
        let lost = node.propose(Self.put())
        node.run()
        let first = try #require(Self.sent(by: node).first)
        func accept(_ number: Int, _ channel: PeerChannel) {
            var hello = node.hello(of: number)
            hello.channel = channel
            node.handle(.peer(.peerAccepted(hello)))
        }
        accept(3, .bulk)
        accept(2, .snapshot)
        follow(for: options.raft.electionTimeouts.upperBound.ticks + 1)
        #expect(node.outcome(of: lost) == nil, "the replies do not use those connections")

        accept(2, .bulk)
        let later = node.propose(Self.put())
        follow(for: 1)
        node.step(.forwardedReply(ForwardedReply(id: first.id, outcome: .applied(9))), from: 2)
        follow(for: options.raft.electionTimeouts.upperBound.ticks)
        #expect(node.isWritten(answered) && node.outcome(of: later) == nil)
        guard case .unknown(.connectionLost)? = node.outcome(of: lost) else {
            Issue.record("the write ended as \(String(describing: node.outcome(of: lost)))")
            return
        }
    }

    /// More bytes would delay other writes, and could fill the connection's queue and break it for the log too.
    @Test func bulkWritesWaitAtTheFollowerAndSmallOnesOvertakeThem() throws {
        let node = try Self.follower()
        let requestIDs = (0..<20).map { node.put("bulk\($0)", bytes: 1 << 20, forwards: true) }
        _ = node.put("small", bytes: 1, forwards: true)
        node.run()
        var sent = Self.sent(by: node)
        #expect(sent.map { $0.proposal.payload.readableBytes > 1_000 } == [true, true, false])
        while let write = sent.popLast() {
            node.step(.forwardedReply(ForwardedReply(id: write.id, outcome: .applied(9))), from: 2)
            sent += Self.sent(by: node)
        }
        #expect(requestIDs.allSatisfy { node.isWritten($0) })
    }

    @Test func shortReplyUsesTheControlChannel() throws {
        let node = try ShellHarness(members: 3)
        node.elect()
        let write = Self.put(1_000).payload
        var reader = ForwardedWrite(
            id: 2, kind: .transaction, payload: Transaction(then: [.delete(key: [1])]).encoded())
        reader.proposal.reads = TransactionReads(then: [.init(key: [1], place: 0)], maxBytes: 1 << 20)
        for write in [ForwardedWrite(id: 1, kind: .command, payload: write), reader] {
            node.step(.forwardedWrite(write), from: 3)
        }
        node.run(.log)
        node.acknowledge(from: 2)
        let replies = node.peers.take(to: 3).filter { if case .forwardedReply = $0 { true } else { false } }
        #expect(replies.map(\.channel) == [.control, .bulk])
    }

    /// A reply that cannot belong to the write must not reach the gateway, which relies on its shape.
    @Test(arguments: [false, true]) func replyToAnotherKindOfWriteIsRejected(isTransaction: Bool) throws {
        let node = try Self.follower()
        let deletion = Transaction(
            then: [.deleteRange(start: [1], end: [], limit: 5), .deleteRange(start: [], end: [1], limit: nil)])
        let one = Decision.Deletion(count: 1, next: nil)
        let right = Decision(.then, deletions: [one, one])
        let wrong: [ForwardedReply.Outcome] =
            [.decided(9, Decision(.then, deletions: [one]), []), .decided(9, Decision(.then), [])]
            + (isTransaction ? [.applied(9), .decided(9, right, [.omitted])] : [.decided(9, right, [])])
        for outcome in wrong {
            let requestID = node.propose(isTransaction ? Self.forwarded(Proposal(deletion)) : Self.put())
            node.run()
            let write = try #require(Self.sent(by: node).last)
            node.step(.forwardedReply(ForwardedReply(id: write.id, outcome: outcome)), from: 2)
            guard case .unknown? = node.outcome(of: requestID) else {
                Issue.record("\(String(describing: node.outcome(of: requestID)))")
                return
            }
        }
        #expect(node.peers.rejected.map(\.member) == wrong.map { _ in ShellHarness.member(2) })
        #expect(node.failure == nil)
    }

    /// The node that a write was forwarded to has lost leadership, and this node has since been elected.
    @Test func notLeaderReplyNeverRedirectsToThisNodeItself() throws {
        let node = try Self.follower(NodeOptions())
        let requestID = node.propose(Self.put())
        node.run()
        let write = try #require(Self.sent(by: node).first)
        node.elect()
        node.step(.forwardedReply(ForwardedReply(id: write.id, outcome: .notApplied(.notLeader))), from: 2)
        #expect(node.rejection(of: requestID) == .notLeader(leader: nil))
    }

    @Test func leaderRepliesToEachForwardedWrite() throws {
        let node = try ShellHarness(members: 3)
        node.elect()
        _ = node.peers.take(to: 3)
        for id in 1...3 as ClosedRange<UInt64> {
            node.step(.forwardedWrite(ForwardedWrite(id: id, kind: .command, payload: Self.put().payload)), from: 3)
        }
        node.run(.log)
        node.acknowledge(from: 2)
        let replies = node.peers.take(to: 3).compactMap {
            if case .forwardedReply(let reply) = $0 { reply } else { nil }
        }
        #expect(replies.map(\.id) == [1, 2, 3])
        #expect(replies.allSatisfy { if case .applied = $0.outcome { true } else { false } })
    }

    /// A write is never forwarded twice.
    @Test func followerRejectsAWriteForwardedToIt() throws {
        let node = try Self.follower()
        node.step(.forwardedWrite(ForwardedWrite(id: 5, kind: .command, payload: Self.put().payload)), from: 3)
        node.run()
        #expect(Self.sent(by: node).isEmpty)
        let replies = node.peers.take(to: 3).compactMap {
            if case .forwardedReply(let reply) = $0 { reply } else { nil }
        }
        #expect(replies == [ForwardedReply(id: 5, outcome: .notApplied(.notLeader)).expeditedIfShort])
    }

    /// The values that the leader sends back must not fill its queue to this node either.
    @Test func readResultsOfForwardedTransactionsAreBoundedInBytes() throws {
        let node = try Self.follower()
        var proposal = Self.forwarded(Proposal(Transaction(then: [.delete(key: [1])])))
        proposal.reads = TransactionReads(
            then: [.init(key: [1], place: 0)], maxBytes: WireLimits.maxTransactionReadBytes)
        for _ in 0..<500 { _ = node.propose(proposal) }
        node.run()
        let sent = Self.sent(by: node)
        let shares = sent.compactMap { $0.proposal.reads?.maxBytes }
        #expect(shares.count == 500 && shares[0] == WireLimits.maxTransactionReadBytes)
        #expect(shares.reduce(0, +) < 32 << 20)
        for write in sent {
            node.step(.forwardedReply(ForwardedReply(id: write.id, outcome: .notApplied(.overloaded))), from: 2)
        }
        _ = node.propose(proposal)
        node.run()
        #expect(Self.sent(by: node).first?.proposal.reads?.maxBytes == WireLimits.maxTransactionReadBytes)
    }

    /// The client's reads run on the node that decides the transaction.
    @Test func forwardedTransactionReadsAtTheLeader() throws {
        var proposal = Self.forwarded(Proposal(Transaction(then: [.put(key: [1], value: [2])])))
        proposal.reads = TransactionReads(
            then: [.init(key: [1], place: 0), .init(key: [1], place: 1)], maxBytes: 1 << 20)
        let follower = try Self.follower()
        let requestID = follower.propose(proposal)
        follower.run()
        let write = try #require(Self.sent(by: follower).first)

        let leader = try ShellHarness(members: 3)
        leader.elect()
        leader.step(.forwardedWrite(write), from: 3)
        leader.run(.log)
        leader.acknowledge(from: 2)
        let reply = try #require(
            leader.peers.take(to: 3).compactMap { if case .forwardedReply(let reply) = $0 { reply } else { nil } }
                .first)
        follower.step(.forwardedReply(reply), from: 2)
        guard case .written(let version, .decided(_, let reads))? = follower.outcome(of: requestID) else {
            Issue.record("\(String(describing: follower.outcome(of: requestID)))")
            return
        }
        #expect(reads == [.value(nil), .value(StoredValue(bytes: [2], version: version, etcdVersion: 1))])
    }
}

extension AnyOutcome {
    fileprivate var isLeadershipLost: Bool { if case .unknown(.leadershipLost) = self { true } else { false } }
}
