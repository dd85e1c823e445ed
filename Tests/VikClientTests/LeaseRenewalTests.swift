import NIOCore
import NIOHTTP1
import Testing
import VikClient
import VikTestSupport

/// How a lock's holder renews its lease when responses are slow.
@Suite struct LeaseRenewalTests {
    private static let renewed = #"{"id":5,"deleted":0,"gone":[]}"#

    /// Holds a lock with a TTL of 3 s for longer than it lasts without a renewal.
    private static func hold(renewals: @escaping @Sendable (_ number: Int) -> PlayedNode.Reply) async throws {
        let count = Shared(0)
        let node = try PlayedNode { path, _ in
            if path.hasPrefix("/lease/renew") {
                count.change { $0 += 1 }
                return renewals(count.value)
            }
            if path.hasPrefix("/lease") { return .text(.ok, renewed) }
            if path.hasPrefix("/kv/range") { return .text(.ok, #"{"items":[]}"#) }
            return path.contains("wait=") ? .silence : .ok
        }
        try await VikClient([node.url]).withLock("a", ttl: .seconds(3)) { _ in
            try await Task.sleep(for: .milliseconds(2_600))
        }
    }

    @Test(.tags(.realTime)) func slowRenewalIsNotAbandonedForLaterAttempts() async throws {
        try await Self.hold { $0 == 1 ? .delayed(.milliseconds(800), Self.renewed) : .silence }
    }

    @Test(.tags(.realTime)) func waitBehindOtherReleasesDoesNotUseUpTheTimeOfARelease() async throws {
        let node = try PlayedNode { path, _ in
            path == "/lease" ? .text(.ok, Self.renewed) : .delayed(.milliseconds(300), Self.renewed)
        }
        let db = VikClient.patient([node.url])
        await withDiscardingTaskGroup { group in
            for _ in 0..<240 {
                group.addTask { try? await db.withLease(ttl: .seconds(600)) { _ in throw CancellationError() } }
            }
        }
        #expect(node.targets.count { $0 == "/lease/5" } >= 240)
    }

    @Test(.tags(.realTime)) func silentRenewalIsSentAgain() async throws {
        try await Self.hold { $0 == 1 ? .silence : .text(.ok, Self.renewed) }
    }
}
