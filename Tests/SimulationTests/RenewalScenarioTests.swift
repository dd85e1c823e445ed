import NIOCore
import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikSimulator
import VikTestSupport
import VikWire

/// Renewals while engines hang (invariant 53). The simulator compares every early reply with the entry's result.
@Suite(.serialized) struct RenewalScenarioTests {
    /// Ample for a commit, in microseconds.
    private static let moment: UInt64 = 50_000
    private static let forever: UInt64 = 60_000_000

    /// Three nodes, and the position of their leader.
    private final class Cluster {
        let simulation: Simulation
        var leader: Int

        init(entryCacheBytes: Int = 1 << 20) throws {
            var profile = SimulationProfile(seed: 1, nodeCount: 3)
            profile.nodeOptions.requestWait = 500
            // All entries must need the apply lane, which these tests hang.
            profile.nodeOptions.maxDirectOperations = 0
            profile.nodeOptions.raft.entryCacheBytes = entryCacheBytes
            let simulation = Simulation(profile)
            self.simulation = simulation
            leader = try #require(simulation.startCluster())
            simulation.run(for: 500_000)
        }

        var followers: [Int] { (0..<3).filter { $0 != leader } }

        /// Sends a write, and lets a moment pass.
        @discardableResult
        func send(_ proposal: Proposal, at position: Int? = nil) -> SubmittedWrite {
            let write = simulation.submit(proposal, at: position ?? leader)
            simulation.run(for: moment)
            return write
        }

        func grant(_ command: LeaseCommand = .grant(ttl: .seconds(60)), as principal: Principal? = nil) throws
            -> LeaseID
        {
            let outcome = send(Proposal(.lease, principal?.marking(command.encoded()) ?? command.encoded())).result
            let lease: LeaseID? = if case .granted(let id)? = outcome { id } else { nil }
            return try #require(lease)
        }

        func renew(_ leases: LeaseID..., at position: Int? = nil) -> SubmittedWrite {
            send(Proposal(LeaseCommand.renew(leases)), at: position)
        }

        func hangEngines(of positions: [Int] = [0, 1, 2]) {
            for position in positions { simulation.hang(.apply, of: position, for: forever) }
        }

        func resumeEngines() {
            for position in 0..<3 { simulation.hang(.apply, of: position, for: 0) }
            simulation.run(for: 4 * moment)
        }

        /// Crashes the leader after an entry that only `successor` gets, so that nobody else can be elected.
        func failOver(to successor: Int) throws {
            simulation.cutAppends(from: leader, to: followers.filter { $0 != successor })
            send(Proposal(LeaseCommand.grant(ttl: .seconds(60))))
            simulation.crash(simulation.nodes[leader], restartAfter: nil)
            leader = try #require(simulation.awaitLeader(otherThan: [leader]))
            try #require(leader == successor)
            simulation.run(for: moment)
        }

        /// Expects that `renewal` gets its reply only once the engines continue, and that all checks have passed.
        func expectLateReply(to renewal: SubmittedWrite, _ expected: LeaseOutcome) {
            #expect(renewal.outcome == nil)
            resumeEngines()
            #expect(renewal.result == expected)
            finish()
        }

        func finish() {
            simulation.finish()
            #expect(simulation.violation == nil)
        }
    }

    private static func renewed(_ seconds: UInt64) -> LeaseOutcome {
        .renewed(shortestTTL: .seconds(seconds), gone: [])
    }
    private static func gone(_ lease: LeaseID) -> LeaseOutcome { .renewed(shortestTTL: .zero, gone: [lease]) }

    @Test func healthyLeaseIsRenewedWhileOthersEndAndItIsListedAgain() throws {
        let cluster = try Cluster()
        let lease = try cluster.grant(.grant(ttl: .seconds(2)))
        _ = try cluster.grant(.grant(ttl: .milliseconds(1_950)))
        let revoked = try cluster.grant()
        cluster.simulation.run(for: 1_300_000)
        #expect(cluster.renew(lease).result == Self.renewed(2))
        cluster.hangEngines()
        cluster.send(Proposal(LeaseCommand.end(revoked)))
        let before = cluster.simulation.coverage[.earlyRenewals]
        for round in 0..<12 {
            #expect(cluster.renew(lease, at: round % 3).result == Self.renewed(2), "round \(round)")
            cluster.simulation.run(for: 300_000)
        }
        #expect(cluster.simulation.coverage[.earlyRenewals] == before + 12)
        cluster.resumeEngines()
        #expect(cluster.renew(lease).result == Self.renewed(2))
        cluster.finish()
    }

    @Test func renewalGetsNoReplyBeforeItIsCommitted() throws {
        let cluster = try Cluster()
        let lease = try cluster.grant()
        cluster.simulation.cutAppends(from: cluster.leader, to: cluster.followers)
        #expect(cluster.renew(lease).result == nil)
        cluster.finish()
    }

    /// Without a cache, the revocation has left memory before the leader looks for it.
    @Test(arguments: [0, 1 << 20]) func renewalWaitsForARevocationOfItsLease(entryCacheBytes: Int) throws {
        let cluster = try Cluster(entryCacheBytes: entryCacheBytes)
        let lease = try cluster.grant()
        cluster.hangEngines()
        cluster.send(Proposal(LeaseCommand.end(lease)))
        cluster.expectLateReply(to: cluster.renew(lease), Self.gone(lease))
    }

    @Test func renewalWaitsForARevocationWithAnIdempotencyKey() throws {
        let cluster = try Cluster()
        let lease = try cluster.grant()
        cluster.hangEngines()
        let revocation = LeaseCommand.end(lease).encoded()
        var key = IdempotencyKey([1], for: revocation)
        key.fingerprint = IdempotencyKey.Fingerprint(digest: Array(repeating: 7, count: 32))
        cluster.send(Proposal(.lease, key.marking(revocation)))
        cluster.expectLateReply(to: cluster.renew(lease), Self.gone(lease))
    }

    @Test func renewalWaitsForAnEntryThatExpiresItsLease() throws {
        let cluster = try Cluster()
        let lease = try cluster.grant(.grant(ttl: .seconds(1)))
        cluster.simulation.run(for: 600_000)
        cluster.hangEngines()
        cluster.simulation.run(for: 700_000)
        cluster.expectLateReply(to: cluster.renew(lease), Self.gone(lease))
    }

    @Test func renewalWaitsIfItsChosenIDIsGrantedAgain() throws {
        let cluster = try Cluster()
        let lease = try cluster.grant(.grantChosen(etcdID: .max, ttl: .seconds(60)))
        cluster.hangEngines()
        cluster.send(Proposal(LeaseCommand.end(lease)))
        cluster.send(Proposal(LeaseCommand.grantChosen(etcdID: .max, ttl: .seconds(30))))
        cluster.expectLateReply(to: cluster.renew(lease), Self.renewed(30))
    }

    @Test func leaseWhoseGrantIsUnappliedIsNotReportedAsGone() throws {
        let cluster = try Cluster()
        cluster.hangEngines()
        cluster.send(Proposal(LeaseCommand.grantChosen(etcdID: 77, ttl: .seconds(30))))
        cluster.expectLateReply(to: cluster.renew(77), Self.renewed(30))
    }

    @Test func onlyTheOwnerOfALeaseGetsAnEarlyReply() throws {
        let cluster = try Cluster()
        let owner = Principal(token: 2, isEnforced: true, isAdmin: false)
        let other = Principal(token: 3, isEnforced: true, isAdmin: false)
        let lease = try cluster.grant(as: owner)
        cluster.hangEngines()
        let renewal = LeaseCommand.renew([lease]).encoded()
        #expect(cluster.send(Proposal(.lease, owner.marking(renewal))).result == Self.renewed(60))
        cluster.expectLateReply(to: cluster.send(Proposal(.lease, other.marking(renewal))), .forbidden(lease))
    }

    @Test func renewalIsCheckedAgainAfterAnUnappliedChangeOfTheMode() throws {
        let cluster = try Cluster()
        let lease = try cluster.grant()
        cluster.hangEngines()
        cluster.send(Proposal(TokenCommand.setMode(.enforce)))
        let renewal = cluster.renew(lease)
        cluster.resumeEngines()
        guard case .notApplied(.tokensChanged)? = renewal.outcome else {
            Issue.record("an unchecked renewal ends as \(String(describing: renewal.outcome))")
            return
        }
    }

    @Test func newLeaderFindsARevocationInItsBacklog() throws {
        let cluster = try Cluster()
        let revoked = try cluster.grant()
        let healthy = try cluster.grant()
        cluster.hangEngines()
        cluster.send(Proposal(LeaseCommand.end(revoked)))
        try cluster.failOver(to: cluster.followers[0])
        #expect(cluster.renew(healthy).result == Self.renewed(60))
        cluster.expectLateReply(to: cluster.renew(revoked), Self.gone(revoked))
    }

    /// Neither of the two earlier leaders has served for the whole TTL.
    @Test func newLeaderAddsUpTheTimeOfAllTermsInItsBacklog() throws {
        let cluster = try Cluster()
        let lease = try cluster.grant(.grant(ttl: .seconds(2)))
        let second = cluster.followers[0]
        let last = cluster.followers[1]
        cluster.hangEngines(of: [last])
        cluster.simulation.run(for: 1_200_000)
        cluster.simulation.ask(.transferLeadership(to: cluster.simulation.nodes[second].name), at: cluster.leader)
        cluster.leader = try #require(cluster.simulation.awaitLeader(otherThan: [cluster.leader, last]))
        cluster.simulation.run(for: 1_200_000)
        try cluster.failOver(to: last)
        cluster.expectLateReply(to: cluster.renew(lease), Self.gone(lease))
    }

    @Test func linearizableReadAfterAnEarlyReplyWaitsForTheRenewal() throws {
        let cluster = try Cluster()
        let lease = try cluster.grant()
        cluster.hangEngines()
        let renewal = try #require(
            cluster.simulation.awaitOutcome(of: cluster.simulation.renew(lease, at: cluster.leader)))
        let read = cluster.simulation.get("k0", at: cluster.leader)
        cluster.simulation.run(for: Self.moment)
        cluster.resumeEngines()
        if case .written(let version, _) = renewal, case .served(_, let index)? = cluster.simulation.outcome(of: read) {
            #expect(index >= version)
        } else {
            Issue.record("the renewal ends as \(renewal), or the read is not served")
        }
        cluster.finish()
    }
}

extension SubmittedWrite {
    fileprivate var result: LeaseOutcome? {
        if case .written(_, .leased(let result))? = outcome { result } else { nil }
    }
}
