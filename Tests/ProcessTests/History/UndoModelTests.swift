import Foundation
import Testing
import VikClient
import VikTestSupport
import VikWire

extension ProcessTests {
    /// `vikdb undo` after random histories, judged only by the states that scans have seen.
    @Suite(.needs(.curl), .ownThreads) struct UndoModelTests {
        private struct State: Equatable {
            let value: VikBytes
            let isPermanent: Bool
        }

        private static let keys = (0..<400).map { "k/\($0)" }
        private static let long: Duration = .seconds(3_600)

        private func entries(_ db: VikClient) async throws -> [String: VikClient.Entry] {
            try await db.scan(prefix: "k/").reduce(into: [:]) { $0[$1.key.string!] = $1 }
        }

        private func state(_ entry: VikClient.Entry?) -> State? {
            entry.map { State(value: $0.value, isPermanent: $0.expiresIn == nil && $0.lease == nil) }
        }

        /// One random step for each key. Short lifetimes have ended when it returns.
        private func change(_ db: VikClient, _ random: inout SplitMix64) async throws {
            let existing = try await entries(db)
            let kept = try await db.grantLease(ttl: Self.long)
            let choices = Self.keys.map { (key: $0, step: random.next() % 9, value: "\(random.next() % 2)") }
            _ = try await db.transaction { operations in
                for (key, step, value) in choices {
                    switch step {
                    case 0, 1: operations.put(key, value)
                    case 2: operations.delete(key)
                    case 3: operations.put(key, value, expires: .after(Self.long))
                    case 4: operations.put(key, value, expires: .with(kept))
                    case 5: operations.put(key, "brief", expires: .after(.seconds(1)))
                    default: break
                    }
                }
            }
            for (key, step, _) in choices where step == 6 && existing[key] != nil && existing[key]?.lease == nil {
                try await db.touch(key, expiresAfter: Self.long, version: nil)
            }
            while try await entries(db).values.contains(where: { $0.value == "brief" }) {
                try await Task.sleep(for: .milliseconds(100))
            }
        }

        @Test(arguments: 1...3) func everyKeyHasItsEarlierStateOrIsReportedAndNoClaimIsTouched(seed: Int) async throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let db = VikClient(["http://127.0.0.1:\(node.process.apiPort)"], timeout: .seconds(60))
            var random = SplitMix64(seed: UInt64(seed))
            for _ in 0..<2 { try await change(db, &random) }
            let earlier = try await entries(db)
            let since = try await db.put("other", "")
            for _ in 0..<seed { try await change(db, &random) }
            let current = try await entries(db)
            let merge = seed == 2 ? "curl -sX POST $VIKDB_ENDPOINTS/maintenance/merge >/dev/null; " : ""
            let run = try CommandShell(node).run(merge + "vikdb undo -prefix k/ -since \(since) -yes -output json")
            #expect(run.exit == .code(5), "\(run.errors)")
            let undone = try await entries(db)
            let lines = try run.output.split(separator: "\n").dropLast().map {
                try JSONDecoder().decode([String: String].self, from: Data($0.utf8))
            }
            let reported = Set(lines.filter { $0["action"] == "skip" }.map { Data(base64Encoded: $0["key"]!) })
            for key in Self.keys {
                let expires = state(current[key])?.isPermanent == false
                let mayBeClaim = current[key]?.lease != nil || (expires && current[key]?.value != earlier[key]?.value)
                let isKept = mayBeClaim || state(earlier[key])?.isPermanent == false
                #expect(state(undone[key]) == state(isKept ? current[key] : earlier[key]), "\(key)")
                #expect(reported.contains(Data(key.utf8)) == (state(undone[key]) != state(earlier[key])), "\(key)")
            }
        }
    }
}
