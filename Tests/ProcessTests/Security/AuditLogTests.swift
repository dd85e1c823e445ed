import Foundation
import Testing
import VikTestSupport

extension ProcessTests {
    /// `-audit-log` and `-audit-writes`.
    @Suite struct AuditLogTests {
        private struct Line: Decodable {
            let client: String
            let method: String
            let route: String
            let key: String?
            let member: String?
            let status: Int

            var summary: String {
                [client, method, route, key, member, "\(status)"].compactMap(\.self).joined(separator: " ")
            }
        }

        @Test func auditLogRecordsWritesRejectionsAndMembershipChanges() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let path = directory.path + "/audit.log"
            let cluster = ClusterProcess(nodes: 1, flags: ["-audit-log", path, "-audit-writes"])
            defer { extendLifetime(cluster) }
            try cluster.start()
            let node = cluster.nodes[0]
            try node.waitUntilReady()

            let put = try node.client().request("PUT", "/kv/\("key".pathKey)", body: #"{"value":"eA=="}"#)
            #expect(put.status == 200, "\(put.text)")
            let page = TestClient(port: node.apiPort)
            let rejected = page.request("POST", "/cluster/leader", headers: ["Origin: http://evil.example"])
            #expect(rejected?.status == 403)
            let added = try node.administer(
                "POST", "members", #"{"node_id":"node2","address":"127.0.0.1:\#(Ports.take())","voter":false}"#)
            #expect(added.status == 200, "\(added.text)")

            // The audit log is complete once the node has exited.
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(0), "\(node.log)")
            let lines = try TextFile.read(path).split(separator: "\n").map {
                try JSONDecoder().decode(Line.self, from: Data($0.utf8)).summary
            }
            #expect(
                lines == [
                    "127.0.0.1 PUT /kv/:key \("key".base64) 200", "127.0.0.1 POST /cluster/leader 403",
                    "127.0.0.1 POST /cluster/members node2 200",
                ])
        }

        @Test(arguments: [
            (["-audit-writes"], "needs -audit-log"), (["-audit-log", "/"], "-audit-log /: Is a directory"),
        ])
        func invalidAuditFlagsAreUsageErrors(flags: [String], named: String) throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let run = try Finished(
                Program.vikdb,
                [
                    "-addr", "127.0.0.1:\(Ports.take())", "-wal-path", directory.path + "/wal", "-sstable-dir",
                    directory.path + "/tables",
                ] + flags)
            #expect(run.exit == .code(64) && run.errors.contains(named), "\(run.errors)")
        }
    }
}
