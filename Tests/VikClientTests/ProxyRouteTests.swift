import NIOHTTP1
import Testing
import VikClient
import VikTestSupport

/// A client whose only endpoint is a proxy or a load balancer.
@Suite(.timeLimit(.minutes(1))) struct ProxyRouteTests {
    /// The positions of a node's requests in the cycle of labels, relative to the first.
    private func turns(at node: PlayedNode) throws -> [Int] {
        let count = ProxyRoute.labels.count
        let indices = try node.values(of: "Vik-Route").map { label in
            try #require(ProxyRoute.labels.firstIndex(of: label ?? ""))
        }
        return indices.map { ($0 - indices[0] + count) % count }
    }

    /// The Python client's tests check these against nginx.
    @Test func labelsAreThoseOfThePythonClient() {
        #expect([0, 1, 419].map { ProxyRoute.labels[$0] } == ["71", "381", "726"])
    }

    @Test func eachFailureTakesTheNextRouteAndASuccessKeepsIt() async throws {
        let proxy = try PlayedNode { _, number in
            [.hangUp, .rejection("not_applied", code: "no_leader"), .ok, .ok][number]
        }
        let db = VikClient.patient([proxy.url])
        for _ in 0..<2 { _ = try await db.get("a") }
        #expect(try turns(at: proxy) == [0, 1, 2, 2])
    }

    @Test func interruptedWatchTakesTheNextRoute() async throws {
        let proxy = try PlayedNode { _, number in
            number == 1 ? .hangUp : .text(.ok, #"{"type":"progress","id":\#(number)}"# + "\n")
        }
        for try await _ in VikClient.patient([proxy.url]).watch(key: "a").events().prefix(2) {}
        #expect(try turns(at: proxy).prefix(3) == [0, 1, 2])
    }

    /// The command line gives its last endpoint all the remaining time.
    @Test(.tags(.realTime), arguments: [0, 1])
    func silentNodeDoesNotGetACommandsWholeTimeout(rejections: Int) async throws {
        let proxy = try PlayedNode { _, number in
            if number < rejections { return .rejection("not_applied", code: "no_leader") }
            return number == rejections ? .silence : .ok
        }
        var configuration = VikClient.Configuration()
        configuration.triesEveryEndpoint = true
        var db = VikClient([proxy.url], timeout: .seconds(30), configuration: configuration)
        db.attemptTimeouts.maxAttempt = .milliseconds(100)
        #expect(try await db.get("a")?.version == 7)
    }

    @Test func lockIsPolledOnTheRouteThatItsClientHasLearned() async throws {
        let proxy = try PlayedNode { path, _ in
            if path.hasPrefix("/lease") { return .text(.ok, #"{"id":5,"deleted":0,"gone":[]}"#) }
            if path.hasPrefix("/kv/range") { return .text(.ok, #"{"items":[]}"#) }
            return path.contains("wait=") ? .silence : .ok
        }
        let db = VikClient.patient([proxy.url])
        _ = try await db.get("a")
        db.moveOn()
        try await db.withLock("a") { _ in
            try await eventually("the poll") { proxy.targets.contains { $0.contains("wait=") } }
        }
        #expect(try turns(at: proxy).dropFirst().allSatisfy { $0 > 0 })
    }

    @Test func connectionIsNotReusedAfterAnotherHasFailed() async throws {
        let proxy = try PlayedNode { _, _ in .ok }
        let db = VikClient.patient([proxy.url])
        _ = try await db.get("a")
        db.moveOn()
        _ = try await db.get("a")
        // Each connection has one route.
        #expect(try turns(at: proxy) == [0, 1])
    }
}
