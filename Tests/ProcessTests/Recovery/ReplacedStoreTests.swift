import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Stale directories that reappear: from a replaced machine, or from an older copy of the same node.
    @Suite struct ReplacedStoreTests {
        private static let names = ["wal", "sstables"]
        /// The seconds in which a rejected node would start an election, or dial again once the store on record
        /// counts as silent.
        private static let secondsToDisrupt: Double = 2 * ClusterProcess.stableLeaderTimeout

        /// Moves a stopped node's directories aside.
        private static func shelve(_ node: NodeProcess, as tag: String) {
            for name in names {
                let moved = rename("\(node.directory)/\(name)", "\(node.directory)/\(tag)-\(name)")
                precondition(moved == 0, "\(name) of \(node.nodeName)")
            }
        }

        private static func putBack(_ node: NodeProcess, from tag: String) {
            for name in names {
                let moved = rename("\(node.directory)/\(tag)-\(name)", "\(node.directory)/\(name)")
                precondition(moved == 0, "\(name) of \(node.nodeName)")
            }
        }

        private static func copy(_ node: NodeProcess, to tag: String) throws {
            for name in names {
                let run = try Finished(
                    "/bin/cp", ["-a", "\(node.directory)/\(name)", "\(node.directory)/\(tag)-\(name)"])
                try #require(run.exit == .code(0), "\(run.errors)")
            }
        }

        private static func configurationEntries(of node: NodeProcess) throws -> Int {
            let script = "for file in '\(node.directory)'/wal/*.log; do vikdb dump \"$file\"; done"
            return try CommandShell().run(script).output.split(separator: "\n").count {
                $0.contains("configuration of")
            }
        }

        private static func filledCluster() throws -> (cluster: ClusterProcess, filling: Filling) {
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            let filling = Filling(cluster)
            try filling.write(0, keys: 20)
            return (cluster, filling)
        }

        private static func term(of node: NodeProcess) throws -> UInt64 {
            try #require(node.status()?.term)
        }

        /// Sends sequential writes to the leader for `seconds`.
        ///
        /// - Returns: the number of successful writes, and the error responses.
        private static func writes(at leader: NodeProcess, for seconds: Double) throws -> (good: Int, bad: [String]) {
            let client = leader.client()
            var good = 0
            var bad = [String]()
            let start = monotonicNanoseconds()
            repeat {
                let answer = try client.request("PUT", "/kv/\("load".pathKey)", body: #"{"value":"eA=="}"#)
                if answer.status == 200 { good += 1 } else { bad.append("\(answer.status) \(answer.text)") }
                usleep(5_000)
            } while secondsSince(start) < seconds
            return (good, bad)
        }

        private static func waitUntilRejected(_ node: NodeProcess, or otherCause: String? = nil) throws {
            _ = try poll(
                for: "\(node.nodeName) refused: \(node.readiness()?.text ?? "no answer"); its log:\n\(node.log)"
            ) {
                try node.requireRunning()
                let readiness = node.readiness()
                let causes = ["other directories are on record", otherCause].compactMap(\.self)
                return readiness?.status == 503 && causes.contains(where: readiness!.text.contains) ? true : nil
            }
        }

        private static func hasAcknowledgedEverything(_ node: NodeProcess, to leader: NodeProcess) -> Bool {
            let status = leader.status()
            let match = status?.members?.first { $0.nodeId == node.nodeName }?.matchIndex
            return match != nil && match == status?.lastIndex
        }

        /// The old machine and its replacement take turns under the same name and address. Neither the recorded store
        /// nor the leader changes.
        @Test func replacedStoreIsRejectedEachTimeItReturns() throws {
            let (cluster, filling) = try Self.filledCluster()
            defer { extendLifetime(cluster) }
            let leader = try cluster.waitForLeader()
            let node = cluster.nodes.first { $0 !== leader }!
            node.kill()
            Self.shelve(node, as: "old")
            try node.start()
            try node.waitUntilReady()
            let term = try Self.term(of: leader)
            let configurations = try Self.configurationEntries(of: leader)

            var good = 0
            var rejected = 0
            for _ in 0..<2 {
                node.kill()
                Self.shelve(node, as: "new")
                Self.putBack(node, from: "old")
                try node.start()
                try Self.waitUntilRejected(node)
                rejected += 1
                let load = try Self.writes(at: leader, for: Self.secondsToDisrupt)
                #expect(load.bad.isEmpty, "\(load.bad.first ?? "")")
                good += load.good
                node.kill()
                Self.shelve(node, as: "old")
                Self.putBack(node, from: "new")
                try node.start()
                try node.waitUntilReady()
                let more = try Self.writes(at: leader, for: 1)
                #expect(more.bad.isEmpty, "\(more.bad.first ?? "")")
                good += more.good
            }
            #expect(try Self.term(of: leader) == term)
            #expect(try Self.configurationEntries(of: leader) == configurations && configurations > 0)
            print("\(good) writes, none failed, term \(term) throughout, refused \(rejected) times")
            #expect(leader.log.contains("shows other directories than those on record for this member"))
            #expect(node.log.contains("refuses this node: other directories are on record for this member"))
            try cluster.expectEqual(filling.contents, only: "fill")
        }

        /// The replacement has a new address, and the old machine returns while the cluster has no vote to spare.
        @Test func replacedMachineDoesNotDisruptItsRunningReplacement() throws {
            let directory = TemporaryDirectory()
            let api = Ports.take(4)
            let replication = Ports.take(4)
            let founders = replication[..<3].map { "127.0.0.1:\($0)" }.joined(separator: ",")
            func node(_ place: Int, nodeName: String, _ how: String, _ tag: String) -> NodeProcess {
                NodeProcess(
                    nodeName: nodeName, apiPort: api[place], directory: "\(directory.path)/\(tag)",
                    flags: ["-node-id", nodeName, how, founders, "-replication-port", "\(replication[place])"]
                        + ClusterProcess.stableLeaderFlags)
            }
            let originals = (0..<3).map { node($0, nodeName: "node\($0 + 1)", "-cluster", "node\($0 + 1)") }
            let cluster = ClusterProcess(originals, in: directory)
            defer { extendLifetime(cluster) }
            try cluster.start()
            for one in originals { try one.waitUntilReady() }
            try cluster.moveOffice(to: originals[0])
            let leader = originals[0]
            let third = originals[1]
            let former = originals[2]
            former.kill()
            try cluster.add(former, at: replication[3])
            let replacement = node(3, nodeName: "node3", "-join", "replacement")
            defer { replacement.kill() }
            try replacement.start()
            try replacement.waitUntilReady()
            third.kill()
            let term = try Self.term(of: leader)

            try former.start()
            // It may learn of its member's new address before anybody looks at its store.
            try Self.waitUntilRejected(former, or: "this node has moved")
            let load = try Self.writes(at: leader, for: Self.secondsToDisrupt)
            #expect(load.bad.isEmpty && load.good > 0, "\(load.bad.count) failed: \(load.bad.first ?? "")")
            #expect(try Self.term(of: leader) == term)
            #expect(replacement.readiness()?.status == 200)
            print("\(load.good) writes beside the replaced machine, \(load.bad.count) failed")
        }

        /// A follower's directories are restored from an older copy. The node stops, and both sides log why.
        @Test func nodeRestoredFromAnOlderCopyStops() throws {
            let (cluster, filling) = try Self.filledCluster()
            defer { extendLifetime(cluster) }
            let leader = try cluster.waitForLeader()
            let node = cluster.nodes.first { $0 !== leader }!
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(0))
            try Self.copy(node, to: "copy")
            try node.start()
            try node.waitUntilReady()
            try filling.write(1, keys: 20)
            // Only acknowledged entries count as lost.
            _ = try poll(for: "its acknowledgement of all of it") {
                Self.hasAcknowledgedEverything(node, to: leader) ? true : nil
            }
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(0))
            let term = try Self.term(of: leader)

            node.wipe()
            Self.putBack(node, from: "copy")
            try node.start()
            #expect(try node.waitForExit() == .code(1))
            #expect(
                node.log.contains("vikdb: ") && node.log.contains("its directories are an older copy"), "\(node.log)")
            try leader.waitForLine("a member has lost entries that it had acknowledged")
            // The same happens on every restart.
            try node.start()
            #expect(try node.waitForExit() == .code(1))
            let load = try Self.writes(at: leader, for: 0.5)
            #expect(load.bad.isEmpty && load.good > 0)
            #expect(try Self.term(of: leader) == term)
            // The next leader does not know what the node has acknowledged.
            leader.kill()
            try leader.start()
            try leader.waitUntilReady()
            try node.start()
            #expect(try node.waitForExit() == .code(1))

            node.wipe()
            try node.start()
            try node.waitUntilReady()
            try cluster.expectEqual(filling.contents, only: "fill")
        }

        /// Acknowledged writes are lost because one of the two nodes that had them is restored from an older copy while
        /// the other is down. The other node now holds the only copy, and must neither serve nor overwrite it.
        @Test func nodeHoldingWritesThatTheMajorityLostStops() throws {
            let (cluster, _) = try Self.filledCluster()
            defer { extendLifetime(cluster) }
            let holder = cluster.nodes[0]
            let restored = cluster.nodes[1]
            let third = cluster.nodes[2]
            restored.signal(SIGTERM)
            #expect(try restored.waitForExit() == .code(0))
            try Self.copy(restored, to: "copy")
            try restored.start()
            try restored.waitUntilReady()
            // Write in a term that the third node has seen, so that the next leader's term is higher.
            try poll(for: "the third node's acknowledgement in the new term") { () throws -> Void? in
                try cluster.moveOffice(to: restored)
                return Self.hasAcknowledgedEverything(third, to: restored) ? () : nil
            }
            for one in cluster.nodes { try one.waitUntilReady() }
            third.kill()
            // Only `holder` and `restored` get this write.
            let answer = try restored.client().request(
                "PUT", "/kv/\("lost".pathKey)", body: #"{"value":"bG9zdA=="}"#)
            try #require(answer.status == 200, "\(answer.text)")
            _ = try poll(for: "the write at the holder") {
                try? holder.client().request("GET", "/kv/\("lost".pathKey)").status == 200 ? true : nil
            }
            holder.signal(SIGTERM)
            #expect(try holder.waitForExit() == .code(0))
            restored.kill()
            restored.wipe()
            Self.putBack(restored, from: "copy")
            try restored.start()
            try third.start()
            let leader = try cluster.waitForLeader(among: [restored, third])
            try leader.waitUntilReady()
            _ = try Self.writes(at: leader, for: 0.2)

            try holder.start()
            let client = holder.client(timeout: 1)
            _ = try poll(everyMilliseconds: 1, for: "the holder's end; its log:\n\(holder.log)") {
                if let read = try? client.request("GET", "/kv/\("lost".pathKey)") {
                    try #require(read.status != 200, "what the leader does not have: \(read.text)")
                }
                return (try? holder.waitForExit(within: 0.001))
            }
            #expect(try holder.waitForExit() == .code(1))
            #expect(holder.log.contains("a majority has lost acknowledged writes"), "\(holder.log)")
            #expect(holder.log.contains("Keep these directories"))
            try leader.waitForLine("a member holds a committed entry that this leader lacks")
            #expect(try Self.writes(at: leader, for: 0.3).bad.isEmpty)

            // It stays stopped without a leader that contradicts it, until the operator recovers its data.
            restored.kill()
            third.kill()
            try holder.start()
            #expect(try holder.waitForExit() == .code(1))
            #expect(holder.log.contains("is quarantined"), "\(holder.log)")
            let check = try Finished(Program.vikdb, ["check", holder.directory])
            #expect(check.exit == .code(0) && check.output.contains("quarantine says why"), "\(check.output)")
            let recovery = try Finished(
                Program.vikdb,
                [
                    "recover", holder.directory, "-no-archive", "-lost", "\(restored.nodeName),\(third.nodeName)",
                    "-yes-i-lose-what-others-have",
                ])
            try #require(recovery.exit == .code(0), "\(recovery.errors)")
            try holder.start()
            try holder.waitUntilReady()
            #expect(try holder.client().request("GET", "/raw/lost").text == "lost")
        }
    }
}
