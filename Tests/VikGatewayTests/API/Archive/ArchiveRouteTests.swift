import NIOCore
import Testing
import VikDB
import VikPlatform
import VikTestSupport
import VikWire

/// Reading the log and reporting on an archive, on a real node.
@Suite(.serialized, .ownThreads) struct ArchiveRouteTests {
    private func page(_ node: WatchedNode, _ query: String = "") throws -> EntryRun {
        let response = try #require(node.client().request("GET", "/cluster/log" + query))
        try #require(response.status == 200, "\(response.text)")
        return try EntryRun(from: ByteBuffer(bytes: response.body))
    }

    private func archive(_ node: WatchedNode) -> [String: Int]? {
        node.client().request("GET", "/cluster/archive")?.json["archive"] as? [String: Int]
    }

    @Test func pagesAreBoundedAndContinueEachOther() throws {
        try withNode { node in
            var run = try page(node)
            #expect(run.isEmpty)
            let versions = try (0..<5).map { try node.put("k\($0)", String(repeating: "v", count: 400_000)) }
            var pages = 0
            while case let next = try page(node, "?after=\(run.last.index)"), !next.isEmpty {
                #expect(next.byteCount <= 1 << 20)
                run.append(contentsOf: next)
                pages += 1
            }
            #expect(pages == 3 && run.entries.filter { $0.kind == .command }.map(\.index.rawValue) == versions)
            #expect(try page(node, "?after=999999").previous == run.last)
            #expect(try page(node, "?after=0").entries.first { _ in true }?.kind == .configuration)
            #expect(node.client().request("GET", "/cluster/log?after=x")?.status == 400)
        }
    }

    @Test(.needsReleaseBuild) func theLagGrowsOnlyWhileAWriteIsNotArchived() throws {
        try withNode { node in
            let version = try node.put("k", "1")
            let cluster = try page(node).clusterID
            #expect(archive(node) == nil)
            try node.write("PUT", "/cluster/archive?cluster=\(cluster)&through=\(version)")
            _ = try poll(for: "the report") { archive(node) }
            let later = try node.put("k", "2")
            try poll(for: "a lag") { archive(node)?["lag_seconds"] ?? 0 > 0 ? () : nil }
            #expect(node.client().request("GET", "/metrics")?.text.contains("vikdb_archive_index \(version)\n") == true)

            // A report is no write, and a late one does not take the newer one back.
            for index in [later, version] {
                try node.write("PUT", "/cluster/archive?cluster=\(cluster)&through=\(index)")
            }
            let current = ["index": Int(later), "lag_seconds": 0]
            try poll(for: "the report") { archive(node) == current ? () : nil }
            #expect((try? poll(within: 3, for: "a change") { archive(node) == current ? nil : true }) == nil)

            try node.write("DELETE", "/cluster/archive")
            try poll(for: "the end of monitoring") { archive(node) == nil ? () : nil }
        }
    }

    @Test func statusShowsTheNewestReportedBackupUntilReportsAreWithdrawn() throws {
        try withNode {
            $0.wallClock = { WallClock.now }
        } _: { node in
            let version = try node.put("k", "1")
            let cluster = try page(node).clusterID
            let target = "/cluster/archive?cluster=\(cluster)&through="
            let now = WallClock.now.seconds
            try node.write("PUT", target + "\(version)&backup=2&backup_time=\(now - 500)&backup_due=\(now - 100)")
            try node.write("PUT", target + "\(version)&backup=1&backup_time=\(now - 9_000)")
            _ = try poll(for: "the report") { archive(node) }
            #expect(500..<600 ~= archive(node)?["full_backup_age_seconds"] ?? 0)
            #expect(100..<200 ~= archive(node)?["full_backup_overdue_seconds"] ?? 0)
            let metrics = node.client().request("GET", "/metrics")?.text ?? ""
            #expect(metrics.contains("vikdb_archive_full_backup_age_seconds 5"))
            #expect(metrics.contains("vikdb_archive_full_backup_overdue_seconds 1"))

            try node.write("PUT", target + "0&lost=true")
            try poll(for: "a lag") { archive(node)?["lag_seconds"] ?? 0 > 0 ? () : nil }
            #expect(archive(node)?["index"] == 0 && archive(node)?["full_backup_age_seconds"] == nil)
        }
    }

    @Test func aReportAboutAnotherHistoryIsRejected() throws {
        try withNode { node in
            let cluster = try page(node).clusterID
            for (query, status) in [
                ("cluster=\(cluster)&through=999", 409), ("cluster=\(ClusterID(high: 1, low: 2))&through=1", 409),
                ("through=1", 400), ("cluster=\(cluster)", 400), ("cluster=\(cluster)&through=1&lost=true", 400),
                ("cluster=\(cluster)&through=1&backup=1", 400), ("cluster=\(cluster)&through=1&backup_due=1", 400),
                ("cluster=\(cluster)&through=1&backup=2&backup_time=1", 400),
                ("cluster=\(cluster)&through=1&backup=1&backup_time=99999999999999", 400),
            ] {
                #expect(node.client().request("PUT", "/cluster/archive?" + query)?.status == status, "\(query)")
            }
        }
    }
}
