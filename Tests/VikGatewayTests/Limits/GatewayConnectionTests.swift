import Foundation
import NIOCore
import NIOPosix
import Synchronization
import Testing
import VikGateway
import VikNetwork
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Connection limits, eviction and reserved connections.
@Suite(.serialized, .ownThreads) struct GatewayConnectionTests {
    private static func options(_ maxConnections: Int) -> GatewayOptions {
        var options = GatewayOptions()
        options.maxConnections = maxConnections
        options.reservedHeadTimeout = .milliseconds(200)
        return options
    }

    /// All clients may share one address: a new connection is accepted, and an idle one is closed.
    @Test func newConnectionAtTheLimitEvictsOneIdleConnection() async throws {
        try await GatewayHarness.run(Self.options(3)) { gateway in
            let clients = (0..<3).map { _ in gateway.client() }
            for client in clients { #expect(client.request("GET", "/kv/a2V5")?.status == 404) }
            let newcomer = gateway.client()
            #expect(newcomer.request("GET", "/kv/a2V5")?.status == 404)
            try await eventually { clients.contains { $0.isClosedByServer } }
            for client in clients where !client.isClosedByServer {
                #expect(client.request("GET", "/kv/a2V5")?.status == 404)
            }
            #expect(clients.count { $0.isClosedByServer } == 1)
            #expect(newcomer.request("GET", "/kv/a2V5")?.status == 404)
        }
    }

    /// A flood that takes all connections and keeps coming does not evict other clients.
    @Test func floodFromOneAddressDoesNotEvictOtherClients() async throws {
        try await GatewayHarness.run(Self.options(5)) { gateway in
            var crowd = (0..<20).map { _ in gateway.client(source: "127.0.0.9") }
            let client = gateway.client()
            #expect(client.request("GET", "/kv/a2V5")?.status == 404)
            for target in ["/livez", "/kv/a2V5", "/metrics"] {
                crowd += (0..<20).map { _ in gateway.client(source: "127.0.0.9") }
                #expect(gateway.client().request("GET", target) != nil, "\(target)")
                #expect(client.request("GET", "/kv/a2V5")?.status == 404)
            }
            extendLifetime(crowd)
        }
    }

    /// The older connection stays, because it is used.
    @Test func idleConnectionIsEvictedBeforeAnOlderActiveOne() throws {
        try EmbeddedGateway.run(Self.options(2)) { gateway in
            let used = try gateway.client()
            #expect(used.request("GET", "/kv/a2V5")?.status == 404)
            let idle = try gateway.client()
            for _ in 0..<30 {
                #expect(used.request("GET", "/kv/a2V5")?.status == 404)
                gateway.advance(by: .milliseconds(100))
            }
            #expect(try gateway.client().request("GET", "/kv/a2V5")?.status == 404)
            #expect(idle.seesEnd())
            #expect(used.request("GET", "/kv/a2V5")?.status == 404)
        }
    }

    /// The node hangs, and so do all connections. Probes and operators still get through, with one request each.
    @Test(arguments: [1, 3]) func probesAndOperatorsGetThroughWhenAllConnectionsAreBusy(threads: Int) async throws {
        var options = Self.options(5)
        options.lingerTimeout = .seconds(20)
        // The test may stall between connecting and sending a request.
        options.reservedHeadTimeout = .seconds(60)
        try await GatewayHarness.run(options, threads: threads) { gateway in
            gateway.service.hold()
            // Counted across both listeners: connections that hold a slot, and evicted ones.
            var busy: [TestClient] = []
            while busy.count < 5 + 64 / 4 {
                busy.append(TestClient(port: busy.count % 3 == 0 ? gateway.admin.port : gateway.port))
                busy.last!.send("GET /kv/a2V5 HTTP/1.1\r\nHost: x\r\n\r\n")
                try await eventually { gateway.service.heldCount == busy.count }
            }
            for target in ["/livez", "/readyz", "/metrics", "/health"] {
                let client = gateway.client()
                let answer = try #require(client.request("GET", target))
                #expect(answer.status == 200, "\(target)")
                #expect(answer.headers["connection"] == "close", "\(target)")
                #expect(client.seesEnd())
            }
            for target in ["/kv/a2V5", "/cluster/status", "/kv/range", "/nothing"] {
                let answer = try #require(gateway.client().request("GET", target))
                #expect(answer.status == (target == "/nothing" ? 404 : 503), "\(target)")
                #expect(target == "/nothing" || answer.error.contains("(5, -max-connections)"), "\(answer.text)")
            }
            let operate = TestClient(port: gateway.admin.port)
            #expect(operate.request("GET", "/cluster/status")?.status == 200)
            #expect(operate.seesEnd())
            gateway.service.release()
            for client in busy { #expect(client.response()?.status == 404) }
        }
    }

    @Test func silentConnectionIsRejectedPromptlyWhenAllConnectionsAreBusy() throws {
        var options = Self.options(5)
        options.lingerTimeout = .seconds(20)
        try EmbeddedGateway.run(options) { gateway in
            gateway.service.hold()
            // Connections that hold a slot, and evicted ones.
            let busyCount: Int = 5 + 64 / 4
            for _ in 0..<busyCount {
                let busy = try gateway.client()
                busy.send("GET /kv/a2V5 HTTP/1.1\r\nHost: x\r\n\r\n")
            }
            #expect(gateway.service.heldCount == busyCount)
            let silent = try gateway.client()
            gateway.advance(by: options.reservedHeadTimeout + .milliseconds(300))
            #expect(silent.response()?.status == 503)
            #expect(silent.seesEnd())
            gateway.service.release()
        }
    }

    /// All threads share the budget, so it does not matter which one a connection lands on.
    @Test func allThreadsShareOneConnectionLimit() async throws {
        try await GatewayHarness.run(Self.options(40), threads: 4) { gateway in
            var random = Seeds.announced()
            var clients: [TestClient] = []
            for _ in 0..<4 {
                for _ in 0..<100 {
                    let port = Bool.random(using: &random) ? gateway.port : gateway.admin.port
                    let client = TestClient(port: port)
                    // On a busy machine, evicted connections may take a while to close.
                    #expect([404, 503].contains(client.request("GET", "/kv/a2V5")?.status))
                    clients.append(client)
                }
                try await eventually { clients.count { !$0.isClosedByServer } == 40 }
                clients.shuffle(using: &random)
                clients.removeLast(Int.random(in: 1...clients.count, using: &random))
            }
        }
    }

    @Test func reserveIsDividedAmongEvictionsProbesAndOperators() throws {
        #expect(ConnectionBudget.reserve(for: 1) == 64)
        #expect(ConnectionBudget.reserve(for: 1_024) == 64)
        #expect(ConnectionBudget.reserve(for: 10_000) == 625)

        let displaced = Mutex(0)
        let budget = ConnectionBudget(maxConnections: 2)
        var seats: [Seat] = []
        func take(_ host: Int, isAdmin: Bool = false) throws -> ConnectionBudget.Place? {
            let source = SourceAddress(try SocketAddress(ipAddress: "10.0.0.\(host)", port: 1))
            let seat = Seat(of: source) { _ in displaced.withLock { $0 += 1 } }
            let place = budget.take(seat, isAdmin: isAdmin)
            if place != nil { seats.append(seat) }
            return place
        }
        // None of them disconnects when told to.
        for _ in 0..<2 + 16 { #expect(try take(1) == .general) }
        for _ in 0..<16 { #expect(try take(1) == .reserved) }
        #expect(try take(1) == nil)
        for _ in 0..<16 { #expect(try take(1, isAdmin: true) == .reserved) }
        #expect(try take(1, isAdmin: true) == nil)
        // Other addresses have room until the reserve is used up.
        for host in 2..<2 + 16 { #expect(try take(host) == .general) }
        #expect(try take(99) == nil)
        #expect(seats.count == 2 + 64)
        #expect(displaced.withLock { $0 } == 32)
        #expect(!budget.settle(seats[20]))
        for seat in seats where seat != seats[20] { budget.release(seat) }
        #expect(budget.settle(seats[20]))
        #expect(try take(1) == .general && displaced.withLock { $0 } == 32)
        #expect(try take(1) == .general && displaced.withLock { $0 } == 33)
    }

    @Test func longURLCountsAsABodyWhileItWaitsForOne() throws {
        var options = GatewayOptions()
        options.maxCollectedBytes = 1 << 20
        try EmbeddedGateway.run(options) { gateway in
            let keys = (0..<3_000).map { "key=k\($0)" }.joined(separator: "&")
            let clients = try (0..<3).map { _ in try gateway.client() }
            for client in clients {
                client.send("GET /kv/watch?\(keys) HTTP/1.1\r\nHost:x\r\nContent-Length: 1\r\n\r\n")
            }
            #expect(clients.compactMap { $0.response()?.status } == [429])
        }
    }

    @Test func smallRequestsAndOtherClientsPassLargeBodies() throws {
        try EmbeddedGateway.run { gateway in
            let flood = try (0..<8).map { _ in try gateway.client() }
            let other = try gateway.client(from: "127.0.0.2")
            let small = try gateway.client()
            func put(bytes: Int) -> String {
                "PUT /raw/key HTTP/1.1\r\nHost:x\r\nContent-Length: \(bytes)\r\n\r\n"
                    + String(repeating: "v", count: bytes)
            }
            for client in flood { client.send(put(bytes: 150_000)) }
            other.send(put(bytes: 2_000))
            small.send(put(bytes: 10))
            let versions = try ([small, other] + flood).map { client in
                try #require(client.response()?.text.split { !$0.isNumber }.last.flatMap { Int($0) })
            }
            #expect(versions[0] < versions[5] && versions[1] < versions[6], "\(versions)")
        }
    }

    @Test func renewalOfManyLeasesPassesLargeBodies() throws {
        try EmbeddedGateway.run { gateway in
            let flood = try (0..<8).map { _ in try gateway.client() }
            let holder = try gateway.client()
            let value = String(repeating: "v", count: 150_000)
            let ids = #"{"ids":\#(Array(10_000_000_000_000..<10_000_000_001_000))}"#
            gateway.service.dictated = .notApplied(.diskFull)
            for client in flood {
                let head = "PUT /raw/key HTTP/1.1\r\nHost:x\r\nContent-Length: \(value.count)\r\n\r\n"
                client.sendWithinTurn((head + value).utf8)
            }

            let head = "POST /lease/renew HTTP/1.1\r\nHost:x\r\nContent-Length: \(ids.count)\r\n\r\n"
            holder.sendWithinTurn((head + ids).utf8)

            // What has not reached the node by now gets another response.
            gateway.service.dictated = nil
            gateway.advance(by: .milliseconds(10))
            #expect(holder.response()?.status == 507 && flood.last?.response()?.status == 200)
        }
    }

    /// Fifty pipelined requests are served one at a time, and other clients get their turns in between.
    @Test func pipelinedRequestsDoNotStarveOtherClients() throws {
        try EmbeddedGateway.run { gateway in
            let many = try gateway.client()
            let one = try gateway.client()
            for client in [many, one] { #expect(client.request("GET", "/health")?.status == 200) }
            let health = String(repeating: "GET /health HTTP/1.1\r\nHost:x\r\n\r\n", count: 50)
            many.send(health + "GET /kv/a2V5?consistency=stale HTTP/1.1\r\nHost:x\r\n\r\n")
            one.send("GET /kv/a2V5 HTTP/1.1\r\nHost:x\r\n\r\n")
            #expect(one.response()?.status == 404)
            for _ in 0..<50 { #expect(many.response()?.status == 200) }
            #expect(many.response()?.status == 404)
            #expect(gateway.service.consistencies == [.linearizable, .stale])
        }
    }
}
