import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// What happens to the log indexes that a leader assigned to its clients before it lost leadership.
@Suite struct LostLeadershipTests {
    private static func put(_ value: UInt8, reading key: [UInt8]? = nil) -> Proposal {
        var proposal = Proposal(Transaction(then: [.put(key: [1], value: [value])]))
        if let key { proposal.reads = TransactionReads(then: [.init(key: key, place: 0)], maxBytes: 1 << 20) }
        return proposal
    }

    /// Another leader has truncated the log of `node` after `end`, and appended its own entry.
    private static func depose(_ node: ShellHarness, after end: LogIndex) {
        let term = node.core.term
        let entry = Entry(index: end + 1, term: term + 1, kind: .noOp)
        node.step(
            .append(
                AppendRequest(term: term + 1, previousIndex: end, previousTerm: term, commit: end, entries: [entry])),
            from: 3)
        node.run(.log, .apply)
    }

    /// A client that requested no reads must not get those of the previous client at this index. If sent to a follower,
    /// such a response would even look like a protocol violation.
    @Test func nobodyInheritsTheReadsOfAnotherClient() throws {
        let node = try ShellHarness(members: 3, options: NodeOptions())
        node.elect()
        let end = node.core.lastIndex
        let lost = (0..<4).map { _ in node.propose(Self.put(2, reading: [1])) }
        node.run(.log)
        Self.depose(node, after: end)
        for requestID in lost {
            guard case .unknown(.leadershipLost)? = node.outcome(of: requestID) else {
                Issue.record("\(String(describing: node.outcome(of: requestID)))")
                return
            }
        }
        node.elect()
        let silent = node.propose(Self.put(3))
        let reading = node.propose(Self.put(4, reading: [1]))
        node.run(.log)
        node.acknowledge(from: 2)
        guard case .written(let version, .decided(_, let nothing))? = node.outcome(of: silent),
            case .written(_, .decided(_, let found))? = node.outcome(of: reading)
        else {
            Issue.record("\(String(describing: node.outcome(of: silent)))")
            return
        }
        #expect(version > end && version <= end + 4 && nothing.isEmpty)
        #expect(found == [.value(StoredValue(bytes: [3], version: version, etcdVersion: 1))])
    }
}
