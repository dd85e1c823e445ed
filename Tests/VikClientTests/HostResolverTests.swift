import Dispatch
import NIOCore
import Synchronization
import Testing
import VikClient
import VikTestSupport

/// Name lookups that fail or never return.
@Suite(.timeLimit(.minutes(1))) struct HostResolverTests {
    /// Resolves every name to loopback, except that those in `blocked` wait for the end of the test.
    private final class NameServer: Sendable {
        let blocked = Mutex<Set<String>>([])
        let lookups = Mutex<[String]>([])
        let release = DispatchSemaphore(value: 0)

        var lookupCount: Int { lookups.withLock { $0.count } }

        func client(_ urls: [String]) -> VikClient {
            var configuration = VikClient.Configuration()
            configuration.resolver = HostResolver { name in
                self.lookups.withLock { $0.append(name) }
                if self.blocked.withLock({ $0.contains(name) }) { self.release.wait() }
                return [try! SocketAddress(ipAddress: "127.0.0.1", port: 0)]
            }
            return VikClient(urls, timeout: .seconds(30), configuration: configuration)
        }
    }

    @Test(arguments: ["fast.test", "127.0.0.1"]) func slowDNSLookupDoesNotDelayOtherEndpoints(host: String) async throws
    {
        let node = try PlayedNode { _, _ in .ok }
        let names = NameServer()
        names.blocked.withLock { $0 = ["slow.test"] }
        defer { names.release.signal() }
        let urls: [String] = ["slow.test", host].map { "http://\($0):\(node.target.port)" }
        let db = names.client(urls).withTimeout(.seconds(8))
        try await withThrowingDiscardingTaskGroup { group in
            for _ in 0..<50 { group.addTask { _ = try await db.get("a") } }
        }
        #expect(node.targets.count { !$0.hasPrefix("/kv/txn") } == 50)
        #expect(names.lookups.withLock { $0.count { $0 == "slow.test" } } == 1)
    }

    @Test func slowLookupStartsThoseOfTheOtherEndpoints() async throws {
        let node = try PlayedNode { _, _ in .ok }
        let names = NameServer()
        names.blocked.withLock { $0 = ["slow.test"] }
        defer { names.release.signal() }
        var db = names.client(["slow.test", "second.test", "third.test"].map { "http://\($0):\(node.target.port)" })
        db.attemptTimeouts.maxAttempt = .milliseconds(200)
        _ = try await db.get("a")
        try await eventually("the third name's lookup") { names.lookups.withLock { $0.contains("third.test") } }
    }

    @Test func timeoutErrorNamesTheSlowDNSLookup() async throws {
        let names = NameServer()
        names.blocked.withLock { $0 = ["slow.test"] }
        defer { names.release.signal() }
        let error = await #expect(throws: VikError.self) {
            try await names.client(["http://slow.test:1"]).withTimeout(.milliseconds(300)).get("a")
        }
        #expect(error?.message.contains("slow.test:1: the name lookup timed out") == true)
    }

    @Test func knownAddressesAreUsedWhileTheNameServerHangs() async throws {
        let node = try PlayedNode { _, number in number == 1 ? .hangUp : .ok }
        let names = NameServer()
        let db = names.client(["http://node.test:\(node.target.port)"])
        _ = try await db.get("a")
        names.blocked.withLock { $0 = ["node.test"] }
        defer { names.release.signal() }
        #expect(try await db.get("a")?.version == 7)
        // The client does not wait for the second lookup, whose thread may start late.
        try await eventually("the second lookup") { names.lookupCount >= 2 }
        #expect(names.lookupCount == 2)
    }
}
