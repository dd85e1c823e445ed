import Testing
import VikNode
import VikPlatform
import VikTestSupport
import VikWire

/// A follower's reads while earlier requests for a read index are unanswered (invariant 5).
@Suite struct OverlappingReadTests {
    private let node: ShellHarness

    init() throws {
        node = try ShellHarness(members: 3)
        if node.core.lastIndex == 0 { node.step(node.firstAppend, from: 2) }
        node.step(.append(term: 1, after: (1, 1), commit: 1), from: 2)
        node.run(.log, .apply)
        _ = requests()
    }

    /// The contexts of the requests sent since the last call.
    private func requests() -> [UInt64] {
        node.peers.take(to: 2).compactMap {
            if case .readIndexRequest(let request) = $0 { request.context } else { nil }
        }
    }

    private func read() throws -> (requestID: UInt64, context: UInt64) {
        let requestID = node.get()
        node.tick()
        return (requestID, try #require(requests().last))
    }

    private func reply(to context: UInt64, index: LogIndex = 1) {
        node.step(.readIndexReply(ReadIndexReply(term: 1, context: context, index: index)), from: 2)
        node.run(.log, .apply, .read, .disk, .fetch)
    }

    @Test func readsWithinATickShareTheNextRequest() {
        for _ in 0..<5 {
            _ = node.get()
            node.run(.log)
        }
        #expect(requests().count == 1)
        node.tick()
        #expect(requests().count == 1)
    }

    @Test func aReplyServesEarlierReadsButNoLaterOnes() throws {
        let reads = [try read(), try read(), try read()]
        reply(to: reads[1].context)
        #expect(reads.map { node.outcome(of: $0.requestID) != nil } == [true, true, false])
    }

    @Test func requestsThatOvertookEachOtherAreNoViolation() throws {
        let first = try read()
        let second = try read()
        reply(to: first.context, index: 2)
        reply(to: second.context, index: 1)
        #expect(node.peers.rejected.isEmpty)
        #expect(node.outcome(of: first.requestID) == nil && node.outcome(of: second.requestID) != nil)
    }
}
