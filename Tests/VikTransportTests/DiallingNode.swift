import NIOCore
import Synchronization
import Testing
import VikNetwork
import VikNetworkTestSupport
import VikTestSupport
import VikTransport
import VikTransportTestSupport
import VikWire

extension TransportNode {
    /// Node 1, which dials a listener that the test plays: member 3.
    ///
    /// - Parameters:
    ///   - cluster id: the node's.
    ///   - credentials: the listener's; nil disables encryption.
    ///   - accepted: acts as the listener on each connection.
    static func dialling(
        clusterID: ClusterID = .zero, _ configure: @escaping @Sendable (inout TransportOptions) -> Void = { _ in },
        as credentials: PeerCredentials? = nil, accepted: @escaping @Sendable (RawPeer) async throws -> Void,
        _ body: (TransportNode, _ connections: () -> [RawPeer]) async throws -> Void
    ) async throws {
        let connections = Mutex<[RawPeer]>([])
        let listener = try await RawPeer.listen(as: credentials) { raw in
            connections.withLock { $0.append(raw) }
            Task { try await accepted(raw) }
        }
        let node = TransportNode(1)
        try await TransportNode.running([node]) {
            try await node.start(clusterID: clusterID, configure: configure)
            let address = try HostPort(host: "127.0.0.1", port: listener.localAddress!.port!)
            try await node.setPeers([(MemberID(rawValue: 3), address)])
            try await body(node) { connections.withLock { $0 } }
        }
        try await listener.close()
        for raw in connections.withLock({ $0 }) { try await raw.close() }
    }

    /// The listener replies to each Hello as the test specifies.
    static func dialling(
        clusterID: ClusterID = .zero, _ configure: @escaping @Sendable (inout TransportOptions) -> Void = { _ in },
        answer: @escaping @Sendable (PeerChannel) -> ByteBuffer,
        _ body: (TransportNode, _ connections: () -> [RawPeer]) async throws -> Void
    ) async throws {
        let accepted: @Sendable (RawPeer) async throws -> Void = { raw in
            guard let frame = try await raw.next(.hello) else { return }
            try await raw.send(answer(try Hello(from: frame).channel))
        }
        try await dialling(clusterID: clusterID, configure, accepted: accepted, body)
    }

    /// Dials this node, which must not accept it.
    ///
    /// - Returns: what the node sends before it closes the connection, or nil if it sends nothing.
    func rejection(of hello: Hello) async throws -> Hello? {
        let raw = try await RawPeer.dial(port)
        try await raw.send(hello.dialled)
        let answer = try await raw.next(.helloReply).map { try Hello(from: $0) }
        try await eventually("the end") { raw.isClosed }
        #expect(seen.withLock { $0.accepted.isEmpty })
        return answer
    }
}
