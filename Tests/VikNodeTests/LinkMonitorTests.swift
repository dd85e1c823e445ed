import Testing
import VikNode
import VikService
import VikTestSupport
import VikWire

/// What a node publishes and logs about its links.
@Suite(.needsReleaseBuild) struct LinkMonitorTests {
    private static let timeout = LinkState.failed(.timeout, error: "Connect timeout")
    private static let refused = LinkState.failed(.refused, error: "Connection refused")

    /// Gives the links with both other nodes the same states.
    private static func report(to node: ShellHarness, outgoing: LinkState, incoming: LinkState) {
        let links = [2, 3].map { number in
            PeerLinks(
                member: ShellHarness.member(number), address: ShellHarness.address(number),
                nodeName: outgoing == .up ? "node\(number)" : nil, outgoing: outgoing, incoming: incoming)
        }
        node.handle(.peer(.linksChanged(links)))
    }

    @Test func linkKeepsItsTimeUntilItGoesUpOrDown() throws {
        let node = try ShellHarness(members: 3)
        func peer(after outgoing: LinkState) throws -> PeerStatus {
            node.tick()
            Self.report(to: node, outgoing: outgoing, incoming: .up)
            return try #require(node.status.peers?.first)
        }
        let first = try peer(after: .up)
        let second = try peer(after: Self.timeout)
        let third = try peer(after: Self.refused)
        #expect(first.outgoing.since < second.outgoing.since && second.outgoing.since == third.outgoing.since)
        #expect(first.incoming.since == third.incoming.since)
        #expect(third.outgoing.state == Self.refused && third.nodeName == "node2")
    }

    @Test func peerCountsAsConnectedOnlyOnceItHasDialledBack() throws {
        let node = try ShellHarness(members: 3)
        func count(_ text: String) -> Int { node.lines.count { $0.contains(text) } }
        Self.report(to: node, outgoing: .up, incoming: .unexplained)
        node.tick(900)
        #expect(count("the peer cannot reach this node") == 0)
        node.tick(2_000)
        #expect(count("the peer cannot reach this node") == 2 && count("connected to the peer") == 0)
        for _ in 0..<2 { Self.report(to: node, outgoing: .up, incoming: .up) }
        #expect(count("connected to the peer") == 2)
        Self.report(to: node, outgoing: .up, incoming: Self.timeout)
        node.tick(1_200)
        #expect(count("the peer cannot reach this node") == 4)
    }

    @Test(arguments: [(LinkState.up, false), (timeout, false), (refused, true)])
    func electionIsReportedMissingOnlyIfThePeersAreStopped(outgoing: LinkState, areStopped: Bool) throws {
        let node = try ShellHarness(members: 3)
        node.elect()
        Self.report(to: node, outgoing: outgoing, incoming: .unexplained)
        node.tick(1_500)
        #expect(node.lines.contains { $0.contains("no leader has been elected") } == areStopped)
        #expect(node.lines.contains { $0.contains("peers behind broken links may have one") } == !areStopped)
    }

    @Test(arguments: [
        (
            timeout, LinkState.up,
            "timeout; the other direction works, so check the firewall, and that the receiver listens at that address"
        ),
        (timeout, .unexplained, "timeout; check that its machine is up, the address and the firewall"),
        (refused, .unexplained, "refused; start it, or check the address"),
        (.failed(.secret, error: ""), .unexplained, "wrong secret; give all nodes the same -cluster-secret-file"),
        (.failed(.nameNotFound, error: ""), .unexplained, "name not found; check the spelling and DNS"),
        (.failed(.certificate, error: "it has expired"), .unexplained, "certificate; it has expired"),
    ])
    func firstStartNamesWhyAFounderIsMissing(outgoing: LinkState, incoming: LinkState, diagnosis: String) throws {
        let node = try ShellHarness(members: 3, meetsOthers: false)
        node.connect(2)
        Self.report(to: node, outgoing: outgoing, incoming: incoming)
        node.tick(500)
        #expect(node.status.trouble == "first start: waiting for host3:7000 (\(diagnosis))")
    }
}
