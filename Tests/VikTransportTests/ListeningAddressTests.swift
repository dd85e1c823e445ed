import NIOCore
import NIOPosix
import Testing
import VikTestSupport
import VikTransport
import VikTransportTestSupport
import VikWire

/// Where a node listens if its own cluster entry is a host name: peers must reach it, without exposing it more than
/// necessary.
@Suite struct ListeningAddressTests {
    private static let names = StubHosts([
        "here.test": .addresses(["127.0.0.1"]), "away.test": .addresses(["192.0.2.7"]), "late.test": .unknown,
    ])

    /// - Returns: nil for all interfaces.
    private static func find(
        _ name: String, _ addresses: [String], besides peers: [String]
    ) async throws -> String? {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        return try await loop.flatSubmit {
            let found = loop.makePromise(of: String?.self)
            var options = TransportOptions(seed: 1)
            options.lookUp = names.lookUp
            options.lookUpTimeout = .seconds(60)
            let resolver = NameResolver(eventLoop: loop, lookUp: options.lookUp)
            let peers = peers.map { host in
                PeerAddress(
                    try! HostPort(host: host, port: 9), resolver: resolver, eventLoop: loop, options: options,
                    logger: LogRecorder().logger)
            }
            let own = addresses.map { try! SocketAddress(ipAddress: $0, port: 9) }
            ListeningAddress(own, of: try! HostPort(host: name, port: 9)).find(besides: peers) { address in
                // The test keeps the peers alive until then, as their links would.
                withExtendedLifetime(peers) { resolver.close() }
                found.succeed(address?.ipAddress)
            }
            return found.futureResult
        }.get()
    }

    /// Debian's installer and cloud-init write such a line into /etc/hosts.
    @Test(arguments: [["192.0.2.7"], ["away.test"], ["late.test"], ["here.test", "away.test"], []])
    func hostNameThatResolvesToLoopbackStaysReachableByRemotePeers(peers: [String]) async throws {
        #expect(try await Self.find("node1", ["127.0.1.1"], besides: peers) == nil)
        #expect(try await Self.find("node1", ["::1", "127.0.1.1"], besides: peers) == nil)
        // Its other address is the one that peers know it by.
        #expect(try await Self.find("node1", ["127.0.1.1", "192.0.2.1"], besides: peers) == "192.0.2.1")
        // These say where to listen.
        #expect(try await Self.find("127.0.0.1", ["127.0.0.1"], besides: peers) == "127.0.0.1")
        for name in ["localhost", "LocalHost.", "vik.localhost", "localhost.localdomain"] {
            #expect(try await Self.find(name, ["127.0.0.1"], besides: peers) == "127.0.0.1")
        }
    }

    /// A cluster on one laptop is not exposed to its network.
    @Test func clusterOnOneMachineListensOnlyOnLoopback() async throws {
        #expect(try await Self.find("node1", ["127.0.1.1"], besides: ["here.test", "127.0.0.1"]) == "127.0.1.1")
    }
}
