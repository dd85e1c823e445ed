import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Nodes on file systems that differ from ext4: ZFS and btrfs copy on write, and NFS locks over the network.
    @Suite struct FileSystemCompatibilityTests {
        private static func put(_ node: NodeProcess, _ key: String) throws -> Int {
            try node.client().request("PUT", "/kv/\(key.pathKey)", body: #"{"value":"\#("v".base64)"}"#).status
        }

        /// Running out of space inside a preallocated segment is handled like any other full disk.
        @Test func nodeSurvivesAFullCopyOnWriteFileSystem() throws {
            let calls = try FailingCalls()
            let directory = TemporaryDirectory()
            let path = directory.path + "/node"
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: path, prefix: calls.prefix(path),
                flags: ["-request-wait", "1000"])
            defer { extendLifetime((directory, calls)) }
            defer { node.kill() }
            try node.start()
            try node.waitUntilReady()
            // A busy disk can take longer than -request-wait.
            try poll(for: "the first write") { () throws -> Void? in
                try Self.put(node, "before") == 200 ? () : nil
            }
            for round in 1...2 {
                calls.begin("pwrite=ENOSPC", at: node)
                // The first write waits for space until the request timeout.
                _ = try poll(for: "507; its log:\n\(node.log)") {
                    try node.requireRunning()
                    return try Self.put(node, "full") == 507 ? true : nil
                }
                #expect(try node.client().request("GET", "/kv/\("before".pathKey)").status == 200)
                try poll(for: "the full disk in /readyz; its log:\n\(node.log)") { () -> Void? in
                    node.readiness()?.text.contains("the disk is full") == true ? () : nil
                }
                calls.end(at: node)
                _ = try poll(for: "writes again; its log:\n\(node.log)") {
                    try Self.put(node, "after\(round)") == 200 ? true : nil
                }
            }
            calls.begin("pwrite=ENOSPC", at: node)
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(0), "\(node.log)")
            calls.end(at: node)
            try node.start()
            try node.waitUntilReady()
            for key in ["before", "after1", "after2"] {
                #expect(try node.client().request("GET", "/kv/\(key.pathKey)").status == 200, "\(key)")
            }
        }

        /// A node does not vote until it can persist the vote.
        @Test func noLeaderIsElectedUntilVotesCanBePersisted() throws {
            let calls = try FailingCalls()
            let cluster = ClusterProcess(prefix: calls.prefix)
            defer { extendLifetime((cluster, calls)) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let others = cluster.nodes.filter { $0 !== leader }
            for node in others { calls.begin("pwrite=ENOSPC", at: node) }
            leader.kill()
            // A candidate must first persist its own vote.
            _ = try poll(for: "a node that is not ready; its log:\n\(others[0].log)") {
                others.contains { $0.readiness()?.text.contains("failed disk") == true } ? true : nil
            }
            for node in others {
                try node.requireRunning()
                let isLeader = try poll(for: "the role of \(node.nodeName)") { node.status()?.isLeader }
                #expect(!isLeader)
            }
            for node in others { calls.end(at: node) }
            try cluster.putAtLeader("/kv/\("key".pathKey)", body: #"{"value":"\#("v".base64)"}"#, among: others)
        }

        /// `vikdb check` reads a stopped node's files but not a running node's. If the file system has no locks, both
        /// the check and the node report that.
        @Test func nfsLocksWorkAndMissingLockSupportIsReported() throws {
            let network = try FailingCalls(always: "flock=NFS")
            let none = try FailingCalls(always: "flock=ENOLCK")
            let directory = TemporaryDirectory()
            let path = directory.path + "/node"
            func node(_ calls: FailingCalls) -> NodeProcess {
                NodeProcess(
                    nodeName: "node", apiPort: Ports.take(), directory: path, prefix: calls.prefix(path), flags: [])
            }
            func check(_ calls: FailingCalls) throws -> Finished {
                let command = calls.prefix(path) + [Program.vikdb, "check", path]
                return try Finished(command[0], Array(command.dropFirst()))
            }
            defer { extendLifetime((directory, network, none)) }
            let first = node(network)
            defer { first.kill() }
            try first.start()
            try first.waitUntilReady()
            let running = try check(network)
            #expect(running.exit == .code(2) && running.errors.contains("is locked by another running vikdb"))
            first.signal(SIGTERM)
            #expect(try first.waitForExit() == .code(0))
            let stopped = try check(network)
            #expect(stopped.exit == .code(0) && stopped.output.hasSuffix("no damage found\n"), "\(stopped.errors)")

            let unlocked = try check(none)
            #expect(
                unlocked.exit == .code(0) && unlocked.output.contains("note: \(path)/wal: its file system has no locks")
            )
            let second = node(none)
            defer { second.kill() }
            try second.start()
            #expect(try second.waitForExit() == .code(1))
            #expect(second.log.contains("lock cannot be locked (No locks available)"), "\(second.log)")
        }
    }
}
