import NIOCore
import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// An authenticated member sends invalid messages: its connection is closed, and the node keeps running.
@Suite struct HostileMemberTests {
    private static func follower() throws -> ShellHarness {
        let node = try ShellHarness(members: 3)
        if node.core.lastIndex == 0 { node.step(node.firstAppend, from: 2) }
        node.run(.log, .apply)
        return node
    }

    @Test func followerDisconnectsASecondLeaderOfTheSameTerm() throws {
        let node = try Self.follower()
        for _ in 0..<3 { node.step(.heartbeat(1), from: 3) }
        #expect(node.peers.rejected.map(\.member) == Array(repeating: ShellHarness.member(3), count: 3))
        #expect(node.core.leader == ShellHarness.member(2) && node.failure == nil)
        // Each connection is closed, and one line is logged.
        #expect(node.detailedLines.count { $0.contains("Raft protocol violation") } == 1, "\(node.detailedLines)")
        #expect(node.counters.peerViolations == 3)
    }

    @Test func leaderDisconnectsAnotherLeaderOfItsOwnTerm() throws {
        let node = try ShellHarness(members: 3)
        node.elect()
        node.step(.heartbeat(node.core.term), from: 3)
        #expect(node.peers.rejected.map(\.member) == [ShellHarness.member(3)])
        #expect(node.core.isLeader)
        let line = try #require(node.detailedLines.first { $0.contains("Raft protocol violation") })
        // Both names.
        #expect(line.contains("node3") && line.contains("node1"), "\(line)")
    }

    /// A read index beyond every log blocks only the reads that received it.
    @Test func impossibleReadIndexBlocksOnlyTheReadsThatReceivedIt() throws {
        let node = try Self.follower()
        func ask() throws -> (requestID: UInt64, context: UInt64) {
            _ = node.peers.take(to: 2)
            let requestID = node.get()
            node.run(.log)
            let context = try #require(
                node.peers.take(to: 2).compactMap {
                    if case .readIndexRequest(let request) = $0 { request.context } else { nil }
                }.last)
            return (requestID, context)
        }
        func answer(_ context: UInt64, _ index: LogIndex) {
            node.step(.readIndexReply(ReadIndexReply(term: 1, context: context, index: index)), from: 2)
            node.run(.log, .apply, .read, .disk, .fetch)
        }
        node.step(.append(term: 1, after: (1, 1), commit: 1), from: 2)
        node.run(.log, .apply)
        let first = try ask()
        answer(first.context, WireLimits.maxIndex)
        let second = try ask()
        answer(second.context, 1)
        #expect(node.peers.rejected.map(\.member) == [ShellHarness.member(2)])
        #expect(node.outcome(of: second.requestID) != nil && node.outcome(of: first.requestID) == nil)
        let third = try ask()
        answer(third.context, 1)
        #expect(node.outcome(of: third.requestID) != nil)
        node.waitInVain()
        guard case .notServed(.behind)? = node.outcome(of: first.requestID) else {
            Issue.record("\(String(describing: node.outcome(of: first.requestID)))")
            return
        }
        #expect(node.failure == nil)
    }

    /// Messages that members can send to a shell: forged, duplicated, delayed, to every role, and interleaved with
    /// jobs.
    @Test(.needsReleaseBuild, arguments: Seeds.list(60))
    func forgedMessagesNeverStopTheNode(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let node = try ShellHarness(members: 3)
        // A follower, a candidate, a leader.
        switch seed % 3 {
        case 0: node.step(node.firstAppend, from: 2)
        case 1: while node.core.role == .follower { node.tick() }
        default: node.elect()
        }
        var messages: [Message] = []
        node.connect(2)
        var forwarded: UInt64 = 0
        var asked: UInt64 = 0
        for _ in 0..<150 {
            let commit = node.core.commit
            switch Int.random(in: 0..<9, using: &random) {
            case 0: node.tick(Int.random(in: 1...20, using: &random))
            case 1: node.run(.log, .apply, .read, .disk, .fetch)
            case 2: node.run(.snapshot, .compress, .background, .log)
            case 3: _ = node.core.isLeader ? node.put([1]) : node.get()
            case 4:
                var proposal = Proposal(.command, Command.put(key: [1], value: [2]))
                proposal.mayBeForwarded = true
                _ = node.propose(proposal)
                _ = node.administer(.remove(nodeName: "node3"), forwards: true)
                node.run(.log)
                for message in node.peers.take(to: 2) {
                    if case .forwardedWrite(let write) = message { forwarded = write.id }
                    if case .peerRequest(let question) = message { asked = question.id }
                }
            default:
                let honest = Self.honest(node, forwarded: forwarded, asked: asked, using: &random)
                messages.append(ForgedMessages.random(honest, using: &random) ?? honest)
                // Usually the newest, sometimes a late one.
                let message =
                    Int.random(in: 0..<4, using: &random) > 0 ? messages.last! : messages.randomElement(using: &random)!
                for _ in 0..<Int.random(in: 1...2, using: &random) {
                    let sender = Int.random(in: 2...3, using: &random)
                    // A leader that lacks an entry committed here proves data loss, and is the only thing that stops a
                    // node.
                    if !Self.contradictsCommitted(message, from: sender, node) { node.step(message, from: sender) }
                }
            }
            #expect(node.failure == nil, "VIK_SEED=\(seed)")
            #expect(node.core.commit >= commit && node.core.commit <= node.core.lastIndex, "VIK_SEED=\(seed)")
        }
        node.run(.log, .apply, .read, .disk, .fetch, .snapshot, .compress, .background)
        node.waitInVain()
        #expect(node.failure == nil, "VIK_SEED=\(seed)")
    }

    private static func contradictsCommitted(_ message: Message, from sender: Int, _ node: ShellHarness) -> Bool {
        switch message {
        // These are not for the core.
        case .forwardedWrite, .forwardedReply, .peerRequest, .peerReply: return false
        default: break
        }
        var core = node.core
        do throws(PeerViolation) {
            try core.step(message, from: ShellHarness.member(sender), store: ShellHarness.store(sender))
        } catch {
            return error.cause == .contradictsCommitted
        }
        return false
    }

    /// - Parameters:
    ///   - forwarded: the last write that the node has forwarded.
    ///   - asked: the last question that it has asked.
    private static func honest(
        _ node: ShellHarness, forwarded: UInt64, asked: UInt64, using random: inout SplitMix64
    ) -> Message {
        let core = node.core
        let term = max(1, core.term + (Int.random(in: 0..<8, using: &random) > 0 ? 0 : 1))
        let place = LogIndex.random(in: core.baseIndex...core.lastIndex, using: &random)
        let placeTerm = core.termOfEntry(at: place) ?? 0
        // Use few transfers, so that parts collide.
        let transfer = UInt64.random(in: 1...2, using: &random)
        let sent = SentSnapshot(transfer, term: term, index: core.lastIndex + 3, value: [1], node.configuration)
        switch Int.random(in: 0..<20, using: &random) {
        case 0: return .voteRequest(term + 1, last: (place, placeTerm), isPreVote: .random(using: &random))
        case 1: return .vote(term, granted: .random(using: &random), isPreVote: .random(using: &random))
        case 2, 3:
            let command = Command.put(key: [1], value: [2])
            return .append(
                AppendRequest(
                    term: term, previousIndex: place, previousTerm: placeTerm, commit: place,
                    entries: Entry.batch(
                        from: place + 1, term: max(1, placeTerm), kind: .command,
                        payloads: Array(repeating: command, count: .random(in: 0...3, using: &random)))))
        case 4:
            let entry = Entry(
                index: place + 1, term: max(1, placeTerm), kind: .configuration, payload: node.configuration.encoded())
            return .append(
                AppendRequest(
                    term: term, previousIndex: place, previousTerm: placeTerm, commit: place, entries: [entry]))
        case 5: return .matched(place, term: term)
        case 6:
            return .appendReply(
                AppendReply(
                    term: term,
                    outcome: .rejected(previousIndex: place + 1, hintIndex: place, hintTerm: placeTerm)))
        case 7: return .heartbeat(term, commit: place, round: 1)
        case 8: return .heartbeatReply(HeartbeatReply(term: term, round: 0, verified: place))
        case 9: return .readIndexRequest(ReadIndexRequest(term: term, context: 1))
        case 10: return .readIndexReply(ReadIndexReply(term: term, context: 1, index: place))
        case 11: return .timeoutNow(term)
        case 12: return .snapshotOffer(sent.offer)
        case 13: return .snapshotChunk(sent.chunks.randomElement(using: &random)!)
        case 14: return .snapshotEnd(sent.end)
        case 15:
            return .forwardedWrite(
                ForwardedWrite(
                    id: .random(in: 1...3, using: &random), kind: .command, payload: Command.put(key: [1], value: [2])))
        case 16:
            let decision = Decision(.then, deletions: [Decision.Deletion(count: 1, next: nil)])
            let outcomes: [ForwardedReply.Outcome] = [
                .applied(max(1, place)), .decided(max(1, place), decision, []), .notApplied(.notLeader), .unknown,
            ]
            return .forwardedReply(
                ForwardedReply(id: forwarded, outcome: outcomes.randomElement(using: &random)!))
        case 17:
            let changes: [AdminRequest] = [
                .remove(nodeName: "node9"), .promote(nodeName: "node9"), .transferLeadership(to: nil),
            ]
            return .peerRequest(
                PeerRequest(id: .random(in: 1...3, using: &random), .change(changes.randomElement(using: &random)!)))
        case 18:
            let outcomes: [PeerReply.Outcome] = [
                .changed(max(1, place)), .notChanged(.busy("")), .text(ByteBuffer(string: "x")), .unknown,
            ]
            return .peerReply(PeerReply(id: asked, outcomes.randomElement(using: &random)!))
        default:
            let outcomes: [SnapshotReply.Outcome] = [
                .wants(sequence: .random(in: 1...4, using: &random)), .installed(max(1, place)), .rejected,
            ]
            return .snapshotReply(
                SnapshotReply(term: term, transfer: transfer, outcome: outcomes.randomElement(using: &random)!))
        }
    }
}
