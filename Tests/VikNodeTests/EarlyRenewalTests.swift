import Testing
import VikNode
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// Nothing but their own number holds up renewals while the engine hangs (invariant 53).
@Suite struct EarlyRenewalTests {
    /// A standalone node with a lease, whose window has room for one write of each class.
    private static func nodeWithLease() throws -> (ShellHarness, LeaseID) {
        var options = NodeOptions()
        options.windowBytes = 1...1
        let node = try ShellHarness(options: options)
        let grant = node.propose(Proposal(LeaseCommand.grant(ttl: .seconds(60))))
        node.tick(5)
        return (node, try #require(node.lease(grantedBy: grant)))
    }

    private static func renew(_ leases: [LeaseID], at node: ShellHarness) -> UInt64 {
        let renewal = node.propose(Proposal(LeaseCommand.renew(leases)))
        node.run(.log, .fetch)
        return renewal
    }

    @Test func otherWritesWithPriorityDoNotFillTheWindowOfRenewals() throws {
        let (node, lease) = try Self.nodeWithLease()
        let revocations = (1...3).map { node.propose(Proposal(LeaseCommand.end(LeaseID(rawValue: $0)))) }
        node.run(.log)
        #expect(node.isWritten(Self.renew([lease], at: node)))
        #expect(revocations.allSatisfy { node.outcome(of: $0) == nil })
    }

    @Test func renewalThatMustWaitForTheEngineHoldsUpNoOther() throws {
        let (node, lease) = try Self.nodeWithLease()
        let uncertain = Self.renew([lease, 1], at: node)
        #expect(node.isWritten(Self.renew([lease], at: node)))
        #expect(node.outcome(of: uncertain) == nil)
        node.run(.apply)
        #expect(node.isWritten(uncertain))
    }

    @Test func coldLeaseIsNotReadBehindPrefetches() throws {
        let (node, lease) = try Self.nodeWithLease()
        node.engine.requestFlush()
        node.run(.background)
        node.holdsPrefetch = true
        let misses = node.engine.statistics.blockCache.misses
        let renewal = node.propose(Proposal(LeaseCommand.renew([lease])))
        node.run(.log)
        #expect(node.engine.statistics.blockCache.misses == misses && node.outcome(of: renewal) == nil)
        node.run(.fetch)
        #expect(node.isWritten(renewal))
    }

    @Test func renewalIsAppliedAsUsualIfItsPredictionHangs() throws {
        let (node, lease) = try Self.nodeWithLease()
        for _ in 0..<20 {
            let renewal = node.propose(Proposal(LeaseCommand.renew([lease])))
            node.run(.log, .apply)
            #expect(node.isWritten(renewal))
        }
        #expect(node.waitingJobs(.fetch) == 4)
        // The harness traps at a second reply.
        node.run(.fetch)
    }

    @Test func unappliedRenewalsAreBounded() throws {
        let (node, lease) = try Self.nodeWithLease()
        let last = node.core.lastIndex
        let batch = Proposal(LeaseCommand.renew(Array(repeating: lease, count: 1_000)))
        for _ in 0..<110 {
            _ = node.propose(batch)
            node.run(.log)
        }
        // A clock entry precedes each.
        #expect(100...105 ~= (node.core.lastIndex - last) / 2)
    }
}
