import Foundation
import Glibc
import Testing
import VikTestSupport
import VikWire

extension ProcessTests {
    /// A rolling upgrade from an earlier build to this one, under load. It needs the earlier build: see
    /// `scripts/upgrade-check.sh`.
    @Suite struct UpgradeTests {
        private static let earlier = ProcessInfo.processInfo.environment["VIK_OLD_VIKDB"]

        private static let creation =
            #"{"if":[{"key":"bmV3","target":"exists","value":false}],"then":[{"op":"put","key":"bmV3","value":""}]}"#

        @Test(.enabled(if: earlier != nil, "VIK_OLD_VIKDB names a vikdb of an earlier commit"))
        func rollingUpgradeStaysLinearizableAndThenRaisesTheLevel() throws {
            let earlier = try #require(Self.earlier)
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            for node in cluster.nodes { try node.start(earlier) }
            let first = try cluster.waitForLeader()
            let knowsTransactions = try first.client().request("POST", "/kv/txn", body: Self.creation).status == 200
            let isNew = { (answer: HTTPAnswer) in answer.text.contains(#""replayed":true"#) }
            func repeated(at node: NodeProcess) throws -> HTTPAnswer {
                let headers = ["Idempotency-Key: upgrade"]
                _ = try node.client().request("PUT", "/raw/once", body: "", headers: headers)
                return try node.client().request("PUT", "/raw/once", body: "", headers: headers)
            }
            let knowsIdempotencyKeys = try isNew(repeated(at: first))
            let load = RecordedLoad(cluster)
            defer { load.cancel() }
            load.start(seed: 1)
            for node in cluster.nodes {
                sleep(1)
                node.signal(SIGTERM)
                #expect(try node.waitForExit(within: 20) == .code(0))
                try node.start()
                try node.waitUntilServing()
                guard node !== cluster.nodes.last else { continue }
                #expect(try isNew(repeated(at: node)) == knowsIdempotencyKeys)
                guard !knowsTransactions else { continue }
                // Whichever node leads, transactions are disabled until all members support them.
                let answer = try node.client().request("PUT", "/raw/early", body: "", headers: ["If-None-Match: *"])
                #expect([501, 307, 503].contains(answer.status), "\(answer.text)")
            }
            _ = try poll(within: 30, for: "the new level") {
                let leader = try cluster.waitForLeader()
                return try leader.client().request("POST", "/kv/txn", body: Self.creation).status == 200 ? true : nil
            }
            try poll(within: 30, for: "the newest level") {
                try cluster.waitForLeader().status()?.level == Int(Level.newest.rawValue) ? () : nil
            }
            // A write from before the upgrade is still recognized.
            let retry = try cluster.waitForLeader().client()
                .request("PUT", "/raw/once", body: "", headers: ["Idempotency-Key: upgrade"])
            #expect(isNew(retry) || !knowsIdempotencyKeys, "\(retry.text)")
            #expect(try isNew(repeated(at: cluster.waitForLeader())))
            try judge(try load.finish())
            guard !knowsTransactions else { return }
            // Downgrading is no longer possible: the earlier build reports the unknown entry kind.
            let last = try #require(cluster.nodes.last)
            last.signal(SIGTERM)
            _ = try last.waitForExit(within: 20)
            try last.start(earlier)
            #expect(try last.waitForExit(within: 10) == .code(1))
            #expect(last.log.contains("unknown entry kind 3"), "\(last.log)")
            try last.start()
            try last.waitUntilServing()
        }
    }
}
