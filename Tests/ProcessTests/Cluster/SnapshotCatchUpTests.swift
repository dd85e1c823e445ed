import Glibc
import Testing
import VikTestSupport
import VikWire

extension ProcessTests {
    /// Log compaction, and nodes that catch up from a snapshot.
    @Suite struct SnapshotCatchUpTests {
        /// Segments, tables and the log tail are so small that a few hundred writes trigger compaction.
        private static let smallLogs = [
            "-log-segment-size", "65536", "-memtable-max-size", "65536", "-log-tail-entries", "100", "-watch-history",
            "0",
        ]
        private static let installed = "vikdb_snapshots_installed_total"

        /// Under load, a follower returns with an empty disk after the others have compacted their logs.
        @Test func wipedFollowerCatchesUpFromASnapshot() throws {
            // Only the leader keeps the entries after a snapshot, and only for a follower that it has heard from within
            // the election timeout.
            let cluster = ClusterProcess(flags: Self.smallLogs + ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let load = RecordedLoad(cluster)
            defer { load.cancel() }
            load.start(seed: 11)
            let filling = Filling(cluster)
            for batch in 0..<5 { try filling.write(batch, keys: 40) }
            let lost = try #require(cluster.nodes.first { $0.status()?.isLeader == false })
            lost.kill()
            lost.wipe()
            let batches = try Self.outrun(lost, in: cluster, filling, from: 5)

            let start = monotonicNanoseconds()
            try lost.start()
            try Self.waitForSnapshot(at: lost)
            try lost.waitUntilReady()
            print("snapshot of \(batches) batches: ready after \(milliseconds(secondsSince(start))) ms")
            try lost.waitForLine("receiving a snapshot")
            try lost.waitForLine("the snapshot is installed")
            usleep(300_000)
            try judge(try load.finish())
            #expect(try lost.metric(Self.installed) == 1, "a snapshot brings a node far enough for the log to go on")
            try cluster.expectEqual(filling.contents, only: "fill")
        }

        /// A wiped follower receives a snapshot through a proxy that cuts the connection at random points. The transfer
        /// resumes each time, resending at most the window of 32 chunks.
        @Test(.needs(.virtualNetwork)) func interruptedTransferResumesInsteadOfStartingOver() throws {
            let cuts = Repetitions.count("VIK_CUTS", default: 2)
            let stateBytes = Repetitions.count("VIK_STATE_MB", sample: 8, exhaustive: 16) << 20
            let seed = Seeds.list(1)[0]
            // A new leader would start over.
            let flags = [
                "-log-segment-size", "1048576", "-memtable-max-size", "1048576", "-log-tail-entries", "10",
                "-watch-history", "0", "-snapshot-rate", "0", "-election-timeout", "3000-4000",
            ]
            let cluster = ClusterProcess(flags: flags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let filling = Filling(cluster, valueBytes: 1_000)
            var batch = 0
            while filling.writtenBytes < stateBytes {
                try filling.write(batch, keys: 400)
                batch += 1
            }
            let leader = try cluster.waitForLeader()
            let lost = try #require(cluster.nodes.first { $0 !== leader })
            lost.kill()
            lost.wipe()
            _ = try poll(for: "logs that have lost their beginning") {
                try filling.write(batch, keys: 400)
                batch += 1
                return cluster.nodes.allSatisfy { $0 === lost || $0.status()?.firstIndex ?? 0 > 1 } ? true : nil
            }

            // Random digits and letters compress to two thirds of their size.
            var random = SplitMix64(seed: seed)
            let points = (0..<cuts).map { _ in Int(random.next() % UInt64(filling.writtenBytes / 2)) }.sorted()
            let proxy = try CuttingProxy(cuttingAfter: zip(points, [0] + points).map { $0 - $1 })
            let moved = try leader.administer(
                "POST", "members", #"{"node_id":"\#(lost.nodeName)","address":"localhost:\#(proxy.port)"}"#)
            try #require(moved.status == 200, "\(moved.text)")
            // That name leads the others to the proxy, and the node itself to the address behind it.
            let hosts = lost.directory + "/hosts"
            TextFile.write("\(CuttingProxy.target) localhost\n", to: hosts)
            let behindProxy = NodeProcess(
                nodeName: lost.nodeName, apiPort: lost.apiPort, directory: lost.directory,
                prefix: [
                    "/usr/bin/env", "unshare", "--mount", "sh", "-c", #"mount --bind "$0" /etc/hosts && exec "$@""#,
                    hosts,
                ],
                flags: flags + ["-node-id", lost.nodeName, "-join", cluster.replicationAddresses])
            defer { behindProxy.kill() }

            let sentBefore = try leader.metric("vikdb_peer_sent_bytes_total")
            let start = monotonicNanoseconds()
            try behindProxy.start()
            try Self.waitForSnapshot(at: behindProxy, within: 120)
            try behindProxy.waitUntilReady()
            let seconds = secondsSince(start)
            let sent = try leader.metric("vikdb_peer_sent_bytes_total") - sentBefore
            let compressed = try leader.metric("vikdb_snapshot_sent_bytes_total")
            let traffic = proxy.traffic
            let again = zip(traffic.runs, traffic.runs.dropFirst()).map {
                Int($0.upperBound) + 1 - Int($1.lowerBound)
            }
            print(
                """
                seed \(seed): \(traffic.cuts) cuts of a snapshot of \(try leader.metric("vikdb_snapshot_raw_bytes_total")) \
                bytes, \(compressed) compressed, in \(traffic.runs.last?.upperBound ?? 0) chunks; \
                \(again.reduce(0, +)) of them came again, at most \(again.max() ?? 0) at a cut; \
                the leader sent \(sent) bytes; ready after \(milliseconds(seconds)) ms
                """)
            #expect(traffic.cuts == cuts)
            #expect(traffic.transfers.count == 1, "\(traffic.transfers): it starts over")
            #expect(again.allSatisfy { (0...32).contains($0) }, "\(again)")
            // A chunk is at most 256 KiB plus its last record. Also allow for heartbeats.
            let mostAgain = cuts * 32 * (257 << 10)
            // The leader counts a snapshot only if the report of its end arrives, which it need not.
            #expect(sent >= compressed && sent < filling.writtenBytes + mostAgain)
            #expect(try behindProxy.metric("vikdb_snapshots_installed_total") == 1)
            try cluster.expectEqual(filling.contents)
        }

        /// A stale follower is repeatedly killed during a transfer, while deletions and writes continue.
        @Test func receiverKilledDuringATransferStillCatchesUp() throws {
            let kills = Repetitions.count("VIK_RECEIVER_KILLS", default: 1)
            let seed = Seeds.list(1)[0]
            var random = SplitMix64(seed: seed)
            let cluster = ClusterProcess(flags: Self.smallLogs + ["-snapshot-rate", "300000"])
            defer { extendLifetime(cluster) }
            try cluster.start()
            let filling = Filling(cluster, valueBytes: 1_000)
            for batch in 0..<30 { try filling.write(batch, keys: 40) }
            let behind = try #require(cluster.nodes.first { $0.status()?.isLeader == false })
            behind.kill()
            // Keys that the others delete now must also disappear from this follower.
            for number in 0..<40 { try filling.delete(0, key: number) }
            var batches = try Self.outrun(behind, in: cluster, filling, from: 30)

            var percents: [Int] = []
            for kill in 0..<kills {
                let aim = 10 + Int(random.next() % 60)
                try behind.start()
                let percent = try poll(for: "\(aim) % of a transfer; the log:\n\(behind.log)") {
                    behind.status()?.incomingSnapshotPercent.flatMap { $0 >= aim ? $0 : nil }
                }
                behind.kill()
                percents.append(percent)
                #expect(percent < 90, "killed too late")
                #expect(!behind.log.contains("the snapshot is installed"), "killed too late")
                for number in 0..<20 { try filling.delete(1 + kill % 29, key: number) }
            }

            let start = monotonicNanoseconds()
            try behind.start()
            try Self.waitForSnapshot(at: behind) {
                try filling.write(batches, keys: 1)
                batches += 1
            }
            try behind.waitUntilReady()
            print(
                "seed \(seed): killed at \(percents) %, ready \(milliseconds(secondsSince(start))) ms after the next start"
            )
            #expect(behind.log.split(separator: "\n").count { $0.contains("receiving a snapshot bytes=") } > kills)
            try cluster.expectEqual(filling.contents)
        }

        /// Writes a hundred times the size of the segments and tail, with one node paused for part of the time.
        @Test func logStaysBounded() throws {
            let cluster = ClusterProcess(flags: Self.smallLogs)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let filling = Filling(cluster, valueBytes: 1_000)
            let absent = try #require(cluster.nodes.first { $0.status()?.isLeader == false })
            var largest: UInt64 = 0
            // Each batch is an entry of 5 KB; the keys repeat, so that the tables stay small.
            for number in 0..<3_000 {
                if number == 1_000 { absent.signal(SIGSTOP) }
                if number == 2_000 { absent.signal(SIGCONT) }
                try filling.write(number % 50, keys: 5)
                usleep(1_000)
                guard number % 100 == 99 else { continue }
                // The paused node receives its backlog in a burst, so skip it until the end.
                for node in cluster.nodes where node !== absent || number < 1_000 {
                    largest = max(largest, try node.logBytes())
                }
            }
            // Besides the tail, the log holds the entries written since the last compaction check.
            #expect(largest < UInt64(filling.writtenBytes) / 2, "\(largest) of \(filling.writtenBytes) bytes")

            // Room for the 100-entry tail, unflushed entries and the active segment.
            let bound: UInt64 = 1 << 20
            var number = 0
            let sizes = try poll(everyMilliseconds: 100, for: "logs of at most \(bound) bytes") {
                // The log is compacted when it starts a new segment.
                try filling.write(number % 50, keys: 5)
                number += 1
                let sizes = try cluster.nodes.map { try $0.logBytes() }
                return sizes.allSatisfy { $0 <= bound } ? sizes : nil
            }
            print("log: \(filling.writtenBytes) bytes written, at most \(largest) on disk, at the end \(sizes)")
            // The paused node's log is small even before it has caught up.
            for node in cluster.nodes {
                try poll(for: "a log that begins after entry 2000 at \(node.nodeName)") { () -> Void? in
                    let firstIndex = node.status()?.firstIndex ?? 0
                    return firstIndex > 2_000 ? () : nil
                }
            }
            try cluster.expectEqual(filling.contents)
        }

        /// Writes until the other nodes have compacted away every entry that `absent` has seen.
        ///
        /// - Returns: the number of the next batch.
        private static func outrun(
            _ absent: NodeProcess, in cluster: ClusterProcess, _ filling: Filling, from first: Int
        ) throws -> Int {
            let others = cluster.nodes.filter { $0 !== absent }
            let seen = try #require(try cluster.waitForLeader(among: others).status()?.lastIndex)
            var batch = first
            return try poll(everyMilliseconds: 10, for: "logs that begin after entry \(seen)") {
                try filling.write(batch, keys: 4)
                batch += 1
                return others.allSatisfy { $0.status()?.firstIndex ?? 0 > seen + 1 } ? batch : nil
            }
        }

        private static func waitForSnapshot(
            at node: NodeProcess, within seconds: Double = hangTimeout, meanwhile: () throws -> Void = {}
        ) throws {
            _ = try poll(within: seconds, for: "a snapshot installed at \(node.nodeName); its log:\n\(node.log)") {
                try node.requireRunning()
                try meanwhile()
                return (try? node.metric(installed)) ?? 0 > 0 ? true : nil
            }
            #expect(try node.metric(installed) == 1)
        }
    }
}
