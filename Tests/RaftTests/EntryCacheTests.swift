import NIOCore
import Testing
import VikNode
import VikWire

/// The cache of entries is limited by the memory that they keep alive.
@Suite struct EntryCacheTests {
    private static let budget = 100_000

    /// How many entries stay cached after 2,000 small ones have been committed in batches of this size.
    private static func cachedEntries(batch: Int) -> Int {
        var subject = RaftSubject.newLeader { $0.entryCacheBytes = budget }
        let proposals = Array(repeating: Proposal(LeaseCommand.renew([1])), count: batch)
        for _ in 0..<2_000 / batch {
            subject.input { _ = $0.propose(proposals) }
            subject.match(subject.core.lastIndex, from: 2)
        }
        return subject.core.lastIndex + 1 - subject.core.firstCachedIndex
    }

    @Test func entryThatArrivesAloneCountsWithItsBuffer() {
        #expect(Self.budget / 1_000...Self.budget / 280 ~= Self.cachedEntries(batch: 1))
    }

    @Test func entriesOfOneBatchShareTheirBuffer() {
        #expect(Self.budget / 250...Self.budget / 100 ~= Self.cachedEntries(batch: 100))
    }
}
