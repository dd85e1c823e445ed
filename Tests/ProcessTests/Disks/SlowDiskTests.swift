import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct SlowDiskTests {
        /// Each fdatasync on the leader suddenly takes two seconds. It steps down, although it could still send
        /// heartbeats, and catches up as a follower once its disk recovers.
        @Test func leaderWithASlowDiskStepsDownAndLaterCatchesUp() throws {
            let rounds = Repetitions.count("VIK_PAUSES", sample: 1, exhaustive: 2)
            let disk = try SlowDisk()
            let cluster = ClusterProcess(prefix: disk.prefix)
            defer { extendLifetime((cluster, disk)) }
            try cluster.start()
            let load = RecordedLoad(cluster, .init(separatesReads: true))
            defer { load.cancel() }
            load.start(seed: 31)
            var takeovers = Takeovers()
            var returns: [Double] = []
            for round in 0..<rounds {
                usleep(500_000)
                let leader = try cluster.waitForLeader()
                let others = cluster.nodes.filter { $0 !== leader }
                disk.begin(at: leader)
                defer { disk.end(at: leader) }
                try takeovers.waitForWrite(at: others, "\(round)")
                usleep(500_000)
                try poll(for: "\(leader.nodeName) stepping down") {
                    leader.status()?.isLeader == false ? () : nil
                }

                let last = try poll(for: "the next leader's last index") {
                    try cluster.waitForLeader(among: others).status()?.lastIndex
                }
                disk.end(at: leader)
                let start = monotonicNanoseconds()
                try poll(for: "\(leader.nodeName) catching up; its log:\n\(leader.log)") { () throws -> Void? in
                    // Only a leader reports its members' progress, and any node may lead by now.
                    let current = try cluster.waitForLeader()
                    let status = current.status()
                    let member = status?.members?.first { $0.nodeId == leader.nodeName }
                    let reached = current === leader ? status?.commitIndex : member?.matchIndex
                    return (reached ?? 0) >= last ? () : nil
                }
                returns.append(secondsSince(start))
                try leader.waitUntilReady()
            }
            let history = try load.finish()
            print(
                """
                from the leader's disk being slow to the first accepted write elsewhere, \(takeovers.text); \
                it had all again \(returns.map(milliseconds)) ms after that ended; \
                longest gap \(milliseconds(history.longestWriteGap)) ms
                """)
            try judge(history)
        }

        /// The disk hangs on a follower, then on a leader. The cluster does not wait for it. The node reports the
        /// problem, logs it once, and recovers when the disk does.
        @Test func hungDiskMakesItsNodeUnreadyButDoesNotBlockTheCluster() throws {
            let disk = try SlowDisk()
            let cluster = ClusterProcess(prefix: disk.prefix)
            defer { extendLifetime((cluster, disk)) }
            try cluster.start()
            for role in ["follower", "leader"] {
                let node = try poll(for: "a ready \(role) without a recent stall") { () throws -> NodeProcess? in
                    let leader = try cluster.waitForLeader()
                    let followers = cluster.nodes.filter { $0 !== leader }
                    let candidates: [NodeProcess] = role == "leader" ? [leader] : followers
                    return candidates.first { $0.readiness()?.status == 200 && !Self.hasRecentStall($0) }
                }
                let others = cluster.nodes.filter { $0 !== node }
                let warnings = Self.warnings(node)
                disk.hang(at: node)
                defer { disk.end(at: node) }
                // A leader notices when its first write stalls.
                if role == "leader" {
                    let put = try node.client().request("PUT", "/kv/\("key".pathKey)", body: #"{"value":"eA=="}"#)
                    #expect(put.status == 503, "\(put.text)")
                }
                var takeovers = Takeovers()
                try takeovers.waitForWrite(at: others, role)
                try Self.expectNotReady(node)
                #expect(try node.metric("vikdb_is_leader") == 0)
                // The node is live, although it is not ready for clients.
                #expect(try node.client().request("GET", "/livez").status == 200)
                try takeovers.waitForWrite(at: others, role + " again")
                disk.end(at: node)
                try node.waitUntilReady()
                try poll(for: "a warning; the log:\n\(node.log)") { Self.warnings(node) > warnings ? () : nil }
                #expect(Self.warnings(node) == warnings + 1, "\(node.log)")
            }
        }

        /// A standalone node cannot fail over. It reports the hung disk, and can still be stopped.
        @Test func standaloneNodeReportsAHungDiskAndCanBeStopped() throws {
            let disk = try SlowDisk()
            let directory = TemporaryDirectory()
            let path = directory.path + "/node"
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: path, prefix: disk.prefix(path),
                flags: ["-request-wait", "1000"])
            defer { extendLifetime((directory, disk)) }
            defer { node.kill() }
            try node.start()
            try node.waitUntilReady()
            func put() throws -> HTTPAnswer {
                try node.client().request("PUT", "/kv/\("key".pathKey)", body: #"{"value":"eA=="}"#)
            }
            // A busy disk can take longer than -request-wait.
            try poll(for: "the first write") { () throws -> Void? in
                try put().status == 200 ? () : nil
            }
            disk.hang(at: node)
            let hung = try put()
            #expect(hung.status == 503)
            #expect(try hung.json().outcome == "unknown")
            try Self.expectNotReady(node)
            #expect(try node.client().request("GET", "/health").status == 503)
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(1))
            // After a stall of the machine, it names other work too.
            #expect(node.log.contains(/stopped without waiting for .*a job of the log lane/), "\(node.log)")
            disk.end(at: node)
            try node.start()
            try node.waitUntilReady()
        }

        /// Startup may wait for the disk forever, but a signal still stops the node.
        @Test(arguments: [SIGTERM, SIGINT])
        func signalStopsANodeWhoseDiskHangsAtStartup(signal: Int32) throws {
            let disk = try SlowDisk()
            let directory = TemporaryDirectory()
            let path = directory.path + "/node"
            #expect(mkdir(path, 0o700) == 0)
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: path, prefix: disk.prefix(path), flags: [])
            defer { extendLifetime((directory, disk)) }
            defer { node.kill() }
            disk.hang(at: node)
            try node.start()
            _ = try poll(for: "the first directory") { access(path + "/wal/lock", F_OK) == 0 ? true : nil }
            node.signal(signal)
            #expect(try node.waitForExit() == .code(0))
            #expect(node.log.contains("before the node had started"), "\(node.log)")
            disk.end(at: node)
            try node.start()
            try node.waitUntilReady()
        }

        private static func expectNotReady(_ node: NodeProcess) throws {
            let start = monotonicNanoseconds()
            _ = try poll(for: "\(node.nodeName) not ready because of its disk; its log:\n\(node.log)") {
                node.readiness()?.text.contains("failed disk: a write to the log has been pending for") == true
                    ? true : nil
            }
            print("a disk that hangs was told after \(Int(secondsSince(start) * 1_000)) ms")
            let line = try node.client().request("GET", "/metrics").text.split(separator: "\n").first {
                $0.hasPrefix("vikdb_log_write_out_seconds ")
            }
            let seconds = try #require(line?.split(separator: " ").last.flatMap { Double($0) })
            #expect(seconds >= 2)
        }

        private static func warnings(_ node: NodeProcess) -> Int {
            node.log.split(separator: "\n").count { $0.contains("a log write is stalled") }
        }

        /// Until a node has logged its recovery from a stall, it logs no other.
        private static func hasRecentStall(_ node: NodeProcess) -> Bool {
            let recoveries = node.log.split(separator: "\n").count { $0.contains("the log's disk has recovered") }
            return warnings(node) > recoveries
        }
    }
}
