import Testing
import VikNetwork
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// What a leader does with requests that were allowed before a token changed (invariant 44).
@Suite struct RevocationTests {
    private static let secret = TokenSecret(text: "secret".utf8).hashes

    private static func create(_ name: String, at node: ShellHarness) -> AuthorizationStamp {
        _ = node.propose(Proposal(.create(name: name, secret, Rights([.write([])]))))
        node.run(.log, .apply)
        let version = node.engine.stateMachine.tokens.version
        return AuthorizationStamp(token: TokenID(createdAt: version), version: version)
    }

    private static func put(_ stamp: AuthorizationStamp) -> Proposal {
        var proposal = Proposal(.command, Command.put(key: [1], value: []))
        proposal.stamp = stamp
        return proposal
    }

    @Test func aRevocationRejectsOnlyItsTokensLaterWritesInTheSameBatch() throws {
        let node = try ShellHarness()
        let revoked = Self.create("revoked", at: node)
        let other = Self.create("other", at: node)
        let before = node.propose(Self.put(revoked))
        _ = node.propose(Proposal(.delete(name: "revoked")))
        let after = node.propose(Self.put(revoked))
        let unrelated = node.propose(Self.put(other))
        node.run(.log, .apply)
        #expect(node.isWritten(before))
        #expect(node.rejection(of: after) == .tokensChanged)
        #expect(node.isWritten(unrelated))
    }

    @Test func enforcementRejectsWritesThatWereNeverChecked() throws {
        let node = try ShellHarness()
        _ = node.propose(Proposal(.setMode(.enforce)))
        let unchecked = node.propose(Self.put(.none))
        node.run(.log, .apply)
        #expect(node.rejection(of: unchecked) == .tokensChanged)
    }

    @Test func creatingATokenHoldsUpNoWrite() throws {
        let node = try ShellHarness()
        _ = node.propose(Proposal(.create(name: "new", Self.secret, Rights([]))))
        node.run()
        let last = node.core.lastIndex
        _ = node.propose(Self.put(.none))
        node.run()
        #expect(node.core.lastIndex == last + 1)
    }

    @Test func writesTimeOutWhileARevocationIsNotApplied() throws {
        let node = try ShellHarness()
        _ = node.propose(Proposal(.delete(name: "any")))
        let write = node.propose(Self.put(.none))
        node.tick(1_000, running: [.log])
        #expect(node.rejection(of: write) == .notReady("earlier entries are not applied yet"))
    }

    @Test func expiryDoesNotOvertakeATouchThatWaitsForARevocation() throws {
        let node = try ShellHarness(options: NodeOptions())
        _ = node.propose(Proposal(Transaction(then: [.put(key: [1], value: [], .limited(.seconds(1)))])))
        node.tick(98)
        _ = node.propose(Proposal(.delete(name: "any")))
        _ = node.propose(Proposal(Transaction(then: [.touch(key: [1], ttl: .seconds(60), version: nil)])))
        node.tick(30, running: [.log, .fetch])
        node.tick(30)
        #expect(try node.engine.view().execute(.get(key: [1])) != .value(nil))
    }

    @Test func onlyUnrenewedLeasesExpireDuringAStreamOfTokenChanges() throws {
        let node = try ShellHarness(options: NodeOptions())
        let grants = [0, 1].map { _ in node.propose(Proposal(LeaseCommand.grant(ttl: .milliseconds(1_500)))) }
        node.tick()
        let leases = try grants.map { try #require(node.lease(grantedBy: $0)) }
        func isAlive(_ renewal: UInt64) -> Bool {
            if case .written(_, .leased(.renewed(_, gone: [])))? = node.outcome(of: renewal) { true } else { false }
        }
        var changes = (0..<4).map { _ in node.propose(Proposal(.delete(name: "any"))) }
        var renewal = node.propose(Proposal(LeaseCommand.renew([leases[0]])))
        // Each commit takes 400 ms, so a renewal cannot wait for all four changes.
        for _ in 0..<15 {
            node.tick(40, running: [.apply, .fetch])
            node.runOnce(.log)
            node.run(.apply)
            changes = changes.map { node.outcome(of: $0) == nil ? $0 : node.propose(Proposal(.delete(name: "any"))) }
            guard node.outcome(of: renewal) != nil else { continue }
            try #require(isAlive(renewal))
            renewal = node.propose(Proposal(LeaseCommand.renew([leases[0]])))
        }
        let late = node.propose(Proposal(LeaseCommand.renew([leases[1]])))
        node.run(.log, .apply)
        #expect(isAlive(renewal) && node.isWritten(late) && !isAlive(late))
    }

    @Test func expiryWaitsForTheRetryOfARenewalThatARevocationHeldTooLong() throws {
        let node = try ShellHarness(options: NodeOptions())
        let grant = node.propose(Proposal(LeaseCommand.grant(ttl: .milliseconds(1_500))))
        node.tick(100)
        let renew = Proposal(LeaseCommand.renew([try #require(node.lease(grantedBy: grant))]))
        _ = node.propose(Proposal(.delete(name: "any")))
        node.run()
        let first = node.propose(renew)
        node.tick(450, running: [.log, .fetch])
        #expect(node.rejection(of: first) == .notReady("earlier entries are not applied yet"))
        let retry = node.propose(renew)
        node.tick(50)
        guard case .written(_, .leased(.renewed(_, gone: [])))? = node.outcome(of: retry) else {
            Issue.record("\(String(describing: node.outcome(of: retry)))")
            return
        }
    }

    @Test func aRevocationIsAdmittedWhileOtherWritesAreRejected() throws {
        let node = try ShellHarness()
        _ = node.propose(Self.put(.none))
        node.tick(40, running: [.log])
        let write = node.propose(Self.put(.none))
        let revocation = node.propose(Proposal(.delete(name: "any")))
        node.run(.log, .apply)
        #expect(node.rejection(of: write) == .overloaded)
        #expect(node.isWritten(revocation))
    }

    @Test func tokensReachTheTablesWithinFiveSeconds() throws {
        let node = try ShellHarness()
        let stamp = Self.create("app", at: node)
        node.tick(501, running: [.log, .apply, .background])
        #expect(node.engine.flushed.index >= stamp.version)
    }

    @Test func aClusterChangeIsRejectedAfterItsTokenIsDeleted() throws {
        let node = try ShellHarness(members: 3)
        node.elect()
        node.run(.log, .apply)
        _ = node.engine.stateMachine.tokens.apply(
            .create(name: "ops", Self.secret, Rights([.admin])), at: 2, level: .newest)
        _ = node.engine.stateMachine.tokens.apply(.delete(name: "ops"), at: 3, level: .newest)
        let change = node.administer(.remove(nodeName: "node3"), stamp: AuthorizationStamp(token: 2, version: 2))
        node.run()
        guard case .notChanged(.busy(let why))? = node.outcome(of: change), why.contains("tokens") else {
            Issue.record("\(String(describing: node.outcome(of: change)))")
            return
        }
    }
}
