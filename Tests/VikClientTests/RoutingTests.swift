import NIOCore
import Testing
import VikClient
import VikTestSupport

/// How a client routes and retries writes that have no idempotency key.
@Suite(.timeLimit(.minutes(1))) struct RoutingTests {
    private static let put = request(.put, "/kv/YQ")

    private static func request(_ method: APIRequest.Method, _ path: String) -> APIRequest {
        APIRequest(method, path, body: ByteBuffer(string: "{}"))
    }

    private static func passedOn(_ request: APIRequest) -> String { request.path + "?forward=true" }
    private static func direct(_ request: APIRequest) -> String { request.path + "?forward=false" }

    private func client(_ nodes: PlayedNode..., patience: UInt64 = 30_000) -> VikClient {
        client(nodes.map(\.target), timeout: .milliseconds(patience))
    }

    private func client(_ targets: [APITarget], timeout: Duration) -> VikClient {
        var configuration = VikClient.Configuration(usesIdempotencyKeys: false)
        configuration.triesEveryEndpoint = true
        return VikClient(targets: targets, timeout: timeout, configuration: configuration)
    }

    /// Once a client has found the leader, it contacts no other node.
    @Test(.tags(.realTime)) func redirectsAreRemembered() async throws {
        let leader = try PlayedNode { _, _ in .ok }
        let target = leader.target
        let follower = try PlayedNode { _, _ in .redirect(target) }
        let client = client(follower, follower)
        for _ in 0..<2 { #expect(try await client.response(to: Self.put).status == 200) }
        #expect(follower.targets == [Self.direct(Self.put)])
        #expect(leader.targets == [Self.put, Self.put].map(Self.direct))
    }

    /// An announced address may be unreachable from the client, or belong to a different node.
    @Test(.tags(.realTime), arguments: [true, false])
    func writesAreForwardedIfTheLeaderIsUnreachable(announcesAddress: Bool) async throws {
        let nowhere = try APITarget(url: "http://127.0.0.1:\(Ports.take())")
        let request = Self.put
        let follower = try PlayedNode { path, _ in
            if path == Self.passedOn(request) { return .ok }
            return announcesAddress ? .redirect(nowhere) : .rejection("not_applied", code: "leader_unreachable")
        }
        let client = client(follower, follower, patience: 1_000)
        for _ in 0..<2 { #expect(try await client.response(to: request).status == 200) }
        #expect(follower.targets.suffix(3) == [Self.direct, Self.passedOn, Self.passedOn].map { $0(request) })
    }

    /// A remote node may announce localhost. For the client that is a different machine, perhaps with its own cluster.
    @Test func redirectFromARemoteNodeToLocalhostIsNotFollowed() async throws {
        let stranger = try PlayedNode { _, _ in .ok }
        let target = stranger.target
        let follower = try PlayedNode { path, _ in path == Self.passedOn(Self.put) ? .ok : .redirect(target) }
        // This address also reaches the local machine, but is not a loopback address.
        let endpoint = try APITarget(url: "http://0.0.0.0:\(follower.target.port)")
        let client = client([endpoint, endpoint], timeout: .seconds(30))
        #expect(try await client.response(to: Self.put).status == 200)
        #expect(stranger.targets.isEmpty)
    }

    @Test(arguments: [1, 2]) func lostResponseIsNotRetried(endpoints: Int) async throws {
        let node = try PlayedNode { _, _ in .hangUp }
        let client = endpoints == 1 ? client(node) : client(node, node)
        #expect(await Self.isUnknown { try await client.response(to: Self.put) })
        #expect(node.targets == [endpoints == 1 ? Self.passedOn(Self.put) : Self.direct(Self.put)])
    }

    private static func isUnknown(_ send: () async throws -> APIResponse) async -> Bool {
        await #expect(throws: VikError.self) { try await send() }?.outcome == .unknown
    }

    @Test(arguments: [1, 2], [("not_applied", 200), ("unknown", 503)])
    func failedWriteIsRetriedOnlyIfNotApplied(endpoints: Int, failure: (outcome: String, status: Int)) async throws {
        let node = try PlayedNode { _, number in number < 2 ? .rejection(failure.outcome, code: "no_leader") : .ok }
        let client = endpoints == 1 ? client(node) : client(node, node)
        #expect(try await client.response(to: Self.put).status == failure.status)
        #expect(node.targets.count == (failure.status == 200 ? 3 : 1))
    }

    /// A stopping node, like some proxies, closes the connection after responding to the probe. The write must use a
    /// new connection, or it would count as lost.
    @Test func writeReconnectsIfTheConnectionClosesAfterTheProbe() async throws {
        let node = try PlayedNode(endsProbes: true) { _, _ in .ok }
        for _ in 0..<2 { #expect(try await client(node).response(to: Self.put).status == 200) }
        #expect(node.targets == [Self.put, Self.put].map(Self.passedOn))
    }

    /// Each page of a range deletion carries the parameters of the previous request.
    @Test func settingTheForwardParameterPreservesOtherParameters() async throws {
        let node = try PlayedNode { _, _ in .ok }
        let request = Self.request(.delete, "/kv/range?prefix=YQ&forward=false&encoding=base64")
        _ = try await client(node).response(to: request)
        // Membership changes are forwarded rather than redirected.
        _ = try await client(node, node).response(
            to: Self.request(.post, "/cluster/members?forward=true"))
        #expect(
            node.targets == ["/kv/range?prefix=YQ&encoding=base64&forward=true", "/cluster/members?forward=true"])
    }
}
