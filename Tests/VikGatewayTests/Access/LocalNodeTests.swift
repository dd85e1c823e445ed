import Testing
import VikDB
import VikGateway
import VikService
import VikTestSupport
import VikWire

/// Invariant 58. `exposure.py` has the same on real networks.
@Suite struct LocalNodeTests {
    @Test(
        arguments: [
            (":8080", nil, nil, true), ("localhost:8080", "[::1]:8080", "127.0.0.2:8081", true),
            ("0.0.0.0:8080", nil, nil, false), ("[::]:8080", nil, nil, false), ("db.example:8080", nil, nil, false),
            (":8080", "db.example:8080", nil, false), (":8080", nil, "10.0.0.1:8081", false),
        ] as [(String, String?, String?, Bool)])
    func anyAddressBeyondLoopbackOpensTheNode(listen: String, advertised: String?, member: String?, isLocal: Bool)
        throws
    {
        var settings = NodeSettings(logDirectory: "", tableDirectory: "")
        settings.apiListen = try HostPort.parse(listen, forListening: true)
        settings.apiAdvertised = try advertised.map { try HostPort.parse($0) }
        if let member = try member.map({ try HostPort.parse($0) }) {
            settings.replication = .init(nodeName: "node1", cluster: [member], ownAddress: member)
        }
        #expect(settings.mayBeLocal(at: settings.apiListen) == isLocal)
        #expect(!settings.mayBeLocal(at: try HostPort.parse("10.0.0.1:9090")))
        settings.isInContainer = true
        #expect(!settings.mayBeLocal(at: settings.apiListen))
    }

    @Test func otherMachinesAreServedOnlyWhileTokensAreEnforcedOrAMemberIsRemote() throws {
        var options = GatewayOptions()
        options.mayBeLocal = true
        try EmbeddedGateway.run(options) { gateway in
            let remote = try gateway.client(from: "10.0.0.9")
            let rejection = try #require(remote.request("GET", "/livez"))
            #expect(rejection.status == 403 && rejection.text.contains("-addr 0.0.0.0:"))
            #expect(try gateway.client().request("GET", "/livez")?.status == 200)
            for (index, mode, status) in [(1, .enforce, 200), (2, .observe, 403)] as [(LogIndex, TokenMode, Int)] {
                _ = gateway.service.registry.apply(.setMode(mode), at: index, level: .newest)
                #expect(remote.request("GET", "/livez")?.status == status)
            }
            for (address, status) in [("localhost:8081", 403), ("10.0.0.1:8081", 200)] {
                gateway.service.status.members = [
                    MemberStatus(
                        id: .none, nodeName: "", address: address, apiAddress: nil, role: .voter, isLeader: true)
                ]
                #expect(remote.request("GET", "/livez")?.status == status)
            }
        }
    }
}
