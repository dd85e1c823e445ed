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

        private static let creation =
            #"{"if":[{"key":"bmV3","target":"exists","value":false}],"then":[{"op":"put","key":"bmV3","value":""}]}"#

        /// Repeats a request while it gets a redirect or a 503, as during an election or just after a node's start.
        private static func settled(_ request: () throws -> HTTPAnswer) throws -> HTTPAnswer {
            try poll(for: "a response from a leader") { () throws -> HTTPAnswer? in
                let answer = try request()
                return answer.status == 307 || answer.status == 503 ? nil : answer
            }
        }

        private static func putWithIdempotencyKey(at node: NodeProcess) throws -> HTTPAnswer {
            try settled {
                try node.client().request("PUT", "/raw/once", body: "", headers: ["Idempotency-Key: upgrade"])
            }
        }

        @Test(.enabled(if: earlier != nil, "VIK_OLD_VIKDB names a vikdb of an earlier commit"))
        func rollingUpgradeStaysLinearizableAndThenRaisesTheLevel() throws {
            let earlier = try #require(Self.earlier)
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            for node in cluster.nodes { try node.start(earlier) }
            for node in cluster.nodes { try node.waitUntilReady() }
            let first = try cluster.waitForLeader()
            let probe = try Self.settled {
                try cluster.waitForLeader().client().request("POST", "/kv/txn", body: Self.creation)
            }
            let knowsTransactions = probe.status == 200
            let isNew = { (answer: HTTPAnswer) in answer.text.contains(#""replayed":true"#) }
            func repeated(at node: NodeProcess) throws -> HTTPAnswer {
                _ = try Self.putWithIdempotencyKey(at: node)
                return try Self.putWithIdempotencyKey(at: node)
            }
            let knowsIdempotencyKeys = try isNew(repeated(at: first))
            let load = RecordedLoad(cluster)
            defer { load.cancel() }
            load.start(seed: 1)
            for node in cluster.nodes {
                sleep(1)
                node.signal(SIGTERM)
                #expect(try node.waitForExit() == .code(0))
                try node.start()
                try node.waitUntilServing()
                guard node !== cluster.nodes.last else { continue }
                #expect(try isNew(repeated(at: node)) == knowsIdempotencyKeys)
                guard !knowsTransactions else { continue }
                // Whichever node leads, transactions are disabled until all members support them.
                let answer = try node.client().request("PUT", "/raw/early", body: "", headers: ["If-None-Match: *"])
                #expect([501, 307, 503].contains(answer.status), "\(answer.text)")
            }
            _ = try poll(for: "the new level") {
                let leader = try cluster.waitForLeader()
                return try leader.client().request("POST", "/kv/txn", body: Self.creation).status == 200 ? true : nil
            }
            try poll(for: "the newest level") {
                try cluster.waitForLeader().status()?.level == Int(Level.newest.rawValue) ? () : nil
            }
            // A write from before the upgrade is still recognized.
            let retry = try Self.putWithIdempotencyKey(at: cluster.waitForLeader())
            #expect(isNew(retry) || !knowsIdempotencyKeys, "\(retry.text)")
            #expect(try isNew(repeated(at: cluster.waitForLeader())))
            try judge(try load.finish())
            guard !knowsTransactions else { return }
            // Downgrading is no longer possible: the earlier build reports the unknown entry kind.
            let last = try #require(cluster.nodes.last)
            last.signal(SIGTERM)
            _ = try last.waitForExit()
            try last.start(earlier)
            #expect(try last.waitForExit() == .code(1))
            #expect(last.log.contains("unknown entry kind 3"), "\(last.log)")
            try last.start()
            try last.waitUntilServing()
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
            func createToken(at node: NodeProcess) throws -> Int {
                try node.client().request("POST", "/auth/tokens", body: #"{"name":"app","allow":[]}"#).status
            }
            try restartAll(Program.vikdb, ["-hold-level", "\(level)"])
            sleep(2)
            if level < Level.tokens.rawValue { #expect(try cluster.nodes.map(createToken) == [501, 501, 501]) }
            try restartAll(earlier)
            try restartAll(Program.vikdb)
            try poll(for: "the first token") { () throws -> Void? in
                let status = try createToken(at: cluster.nodes[0])
                // 409 means that an attempt with an unknown outcome has created it.
                return status == 200 || status == 409 ? () : nil
            }
            try judge(try load.finish())
        }
    }
}
