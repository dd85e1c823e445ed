import NIOHTTP1
import Synchronization
import Testing
import VikClient

@Suite struct TokenProviderTests {
    private static let denial = PlayedNode.Reply.text(.unauthorized, #"{"error":"invalid","code":"unauthorized"}"#)

    private func client(
        _ node: PlayedNode, token: String?, provider: @escaping @Sendable () async throws -> String
    ) -> VikClient {
        var configuration = VikClient.Configuration(token: token)
        configuration.tokenProvider = provider
        return VikClient.patient([node.url], configuration: configuration)
    }

    @Test func providerIsAskedForTheFirstTokenAndNotAgainWhileItWorks() async throws {
        let node = try PlayedNode { _, _ in .ok }
        let calls = Mutex(0)
        let db = client(node, token: nil) {
            calls.withLock { $0 += 1 }
            return "app.first"
        }
        for _ in 0..<3 { _ = try await db.get("k") }
        #expect(node.values(of: "Authorization") == Array(repeating: "Bearer app.first", count: 3))
        #expect(calls.withLock { $0 } == 1)
    }

    @Test func rejectedRequestIsSentAgainWithTheNewToken() async throws {
        let node = try PlayedNode { _, number in number == 0 ? Self.denial : .ok }
        try await client(node, token: "app.old") { "app.new" }.put("k", "v")
        #expect(node.values(of: "Authorization") == ["Bearer app.old", "Bearer app.new"])
    }

    @Test(arguments: [true, false]) func requestFailsAfterTwoReplacementsAtMost(isNew: Bool) async throws {
        let node = try PlayedNode { _, _ in Self.denial }
        let db = client(node, token: "app.old") { isNew ? "app.\(UInt64.random(in: 0 ... .max))" : "app.old" }
        #expect(await #expect(throws: VikError.self) { try await db.get("k") }?.code == .unauthorized)
        #expect(node.targets.count == (isNew ? 3 : 1))
    }
}
