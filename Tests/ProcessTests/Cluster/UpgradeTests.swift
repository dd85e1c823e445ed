import Foundation
import Glibc
import Testing
import VikTestSupport
import VikWire

extension ProcessTests {
    /// A rolling upgrade from an earlier build to this one, under load. It needs the earlier build: see
    /// `Tests/Integration/Compatibility/upgrade-check.sh`.
    @Suite struct UpgradeTests {
        private static let earlier = ProcessInfo.processInfo.environment["VIK_OLD_VIKDB"]

        /// Repeats a request while it gets a redirect or a 503, as during an election or just after a node's start.
        private static func settled(_ request: () throws -> HTTPAnswer) throws -> HTTPAnswer {
            try poll(for: "a response from a leader") { () throws -> HTTPAnswer? in
                let answer = try request()
                return answer.status == 307 || answer.status == 503 ? nil : answer
            }
        }

        private static func putWithIdempotencyKeys(at node: NodeProcess) throws -> [HTTPAnswer] {
            let word = "0123456789abcdef"
            return try ["upgrade", "slot.\(word)\(word).1.\(word)"].map { key in
                try settled {
                    try node.client().request("PUT", "/raw/once", body: "", headers: ["Idempotency-Key: \(key)"])
                }
            }
        }

        private static func restart(_ node: NodeProcess) throws {
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(0))
            try node.start()
            try node.waitUntilServing()
        }

        private static func waitForLevel(_ level: Level, of cluster: ClusterProcess) throws {
            try poll(for: "level \(level)") {
                cluster.nodes.contains { $0.status()?.level == Int(level.rawValue) } ? () : nil
            }
        }

        @Test(.enabled(if: earlier != nil, "VIK_OLD_VIKDB names a vikdb of an earlier commit"))
        func rollingUpgradeStaysLinearizableAndThenRaisesTheLevel() throws {
            let earlier = try #require(Self.earlier)
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            for node in cluster.nodes { try node.start(earlier) }
            for node in cluster.nodes { try node.waitUntilReady() }
            func isReplayed(at node: NodeProcess) throws -> Bool {
                try Self.putWithIdempotencyKeys(at: node).allSatisfy { $0.text.contains(#""replayed":true"#) }
            }
            _ = try Self.putWithIdempotencyKeys(at: cluster.waitForLeader())
            let load = RecordedLoad(cluster)
            defer { load.cancel() }
            load.start(seed: 1)
            for node in cluster.nodes {
                sleep(1)
                try Self.restart(node)
                #expect(try isReplayed(at: node))
            }
            try Self.waitForLevel(.newest, of: cluster)
            #expect(try isReplayed(at: cluster.waitForLeader()))
            try judge(try load.finish())
        }

        @Test(.enabled(if: earlier != nil, "VIK_OLD_VIKDB names a vikdb of an earlier commit"))
        func rollingUpgradeFromTheOldestLevelStaysLinearizable() throws {
            let earlier = try #require(Self.earlier)
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            for node in cluster.nodes { try node.start(earlier, adding: ["-hold-level", "\(Level.oldest)"]) }
            for node in cluster.nodes { try node.waitUntilReady() }
            let load = RecordedLoad(cluster)
            defer { load.cancel() }
            load.start(seed: 3)
            for node in cluster.nodes {
                sleep(1)
                try Self.restart(node)
                try node.waitUntilReady()
            }
            try Self.waitForLevel(.newest, of: cluster)
            try judge(try load.finish())
        }

        @Test(.enabled(if: earlier != nil, "VIK_OLD_VIKDB names a vikdb of an earlier commit"))
        func anUpgradeWithAHeldLevelCanBeUndoneUnderLoad() throws {
            let earlier = try #require(Self.earlier)
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            for node in cluster.nodes { try node.start(earlier) }
            for node in cluster.nodes { try node.waitUntilReady() }
            let level = try #require(try cluster.waitForLeader().status()?.level)
            let load = RecordedLoad(cluster)
            defer { load.cancel() }
            load.start(seed: 2)
            func restartAll(_ program: String, _ flags: [String] = []) throws {
                for node in cluster.nodes {
                    sleep(1)
                    node.signal(SIGTERM)
                    #expect(try node.waitForExit() == .code(0))
                    try node.start(program, adding: flags)
                    try node.waitUntilReady()
                }
            }
            try restartAll(Program.vikdb, ["-hold-level", "\(level)"])
            sleep(2)
            try restartAll(earlier)
            try restartAll(Program.vikdb)
            try Self.waitForLevel(.newest, of: cluster)
            try judge(try load.finish())
        }
    }
}
