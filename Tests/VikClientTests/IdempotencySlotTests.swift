import NIOHTTP1
import Testing
import VikClient

/// The idempotency keys that a client chooses.
@Suite(.timeLimit(.minutes(1))) struct IdempotencySlotTests {
    @Test func writesShareASlotUntilAnotherProcessHasUsedIt() async throws {
        let superseded = #"{"success":false,"error":"no","code":"idempotency_key_superseded","outcome":"unknown"}"#
        let node = try PlayedNode { _, number in
            switch number {
            case 0: .rejection("not_applied", code: "too_many_idempotency_keys")
            case 2: .text(.gone, superseded)
            default: .ok
            }
        }
        let db = VikClient([node.url], timeout: .seconds(50))
        let put = APIRequest(.put, "/kv/YQ")
        try await db.send(put)
        #expect(await #expect(throws: VikError.self) { try await db.send(put) }?.outcome == .unknown)
        try await db.send(put)
        let keys = try node.values(of: "Idempotency-Key").map {
            try #require($0?.wholeMatch(of: /slot\.([0-9a-f]{32})\.(\d+)\.([0-9a-f]{16})/)).output
        }
        #expect(keys.map(\.2) == ["1", "1", "2", "1"])
        #expect(keys[0].0 == keys[1].0 && keys[1].3 != keys[2].3)
        #expect(keys[1].1 == keys[2].1 && keys[2].1 != keys[3].1)
    }
}
