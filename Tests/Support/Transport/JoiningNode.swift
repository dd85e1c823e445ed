import NIOCore
import NIOPosix
import VikNetwork
import VikTestSupport
import VikTransport
import VikWire

/// A node that asks a member for its id, and the reply once it has been added.
package enum JoiningNode {
    package static let request = JoinRequest(store: StoreID(high: 4, low: 4), nodeName: "node4")
    package static let reply = JoinReply.member(
        MemberID(rawValue: 7),
        Configuration(
            clusterID: ClusterID(high: 1, low: 1),
            members: [
                Member(
                    id: MemberID(rawValue: 1), store: StoreID(high: 1, low: 1), address: "127.0.0.1:9001",
                    nodeName: "node1"),
                Member(
                    id: MemberID(rawValue: 7), store: .zero, role: .learner, address: "127.0.0.1:9004",
                    nodeName: "node4"),
            ]))

    package static func ask(_ port: Int, secrets: [ClusterSecret] = [], within limit: TimeAmount = .seconds(60))
        async throws -> JoinClient.Answer
    {
        let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let address = try HostPort(host: "127.0.0.1", port: port)
        return try await eventLoop.flatSubmit {
            var options = TransportOptions(seed: 1)
            options.credentials = .knowing(secrets)
            options.handshakeTimeout = limit
            let resolver = NameResolver(eventLoop: eventLoop, lookUp: options.lookUp)
            let member = PeerAddress(
                address, resolver: resolver, eventLoop: eventLoop, options: options, logger: LogRecorder().logger)
            let answer = JoinClient.ask(member, request, on: eventLoop, options: options)
            answer.assumeIsolated().whenComplete { _ in resolver.close() }
            return answer
        }.get()
    }

    package static func failure(_ port: Int, secrets: [ClusterSecret] = [], within limit: TimeAmount = .seconds(60))
        async -> String?
    {
        do {
            _ = try await ask(port, secrets: secrets, within: limit)
            return nil
        } catch {
            return (error as? JoinClient.Failure)?.description
        }
    }
}

extension Rotating<PeerCredentials> {
    /// Nil if there are no secrets, in which case a node does not encrypt.
    package static func knowing(_ secrets: [ClusterSecret]) -> Rotating? {
        secrets.isEmpty ? nil : Rotating(PeerCredentials(secrets))
    }
}
