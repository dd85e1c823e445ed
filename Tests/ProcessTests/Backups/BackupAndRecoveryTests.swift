import Foundation
import Glibc
import NIOCore
import NIOPosix
import Testing
import VikTestSupport

extension ProcessTests {
    /// Runs the commands of docs/backups.md, members.md and etcd.md, as written, against a matching cluster.
    @Suite(.needs(.curl)) struct BackupAndRecoveryTests {
        /// The page's commands by section.
        private static let sections: [String: String] = {
            var sections: [String: String] = [:]
            var title = ""
            var isCommand = false
            let page = ["backups", "members", "etcd"].map { TextFile.read(Repository.root + "/docs/\($0).md") }
                .joined(separator: "\n## \n")
            for line in page.split(separator: "\n", omittingEmptySubsequences: false) {
                if line.hasPrefix("## ") {
                    title = String(line.dropFirst(3))
                } else if line.hasPrefix("```") {
                    isCommand = line == "```bash"
                } else if isCommand {
                    sections[title, default: ""] += line + "\n"
                }
            }
            return sections
        }()

        /// A three-node cluster with some keys, and a directory with its data laid out as by `make run`.
        private final class World {
            let cluster = ClusterProcess()
            let directory = TemporaryDirectory()
            private let ports = Ports.take(4)

            init() throws {
                try cluster.start()
                for number in 0..<20 { try cluster.putAtLeader("/kv/a2V\(number % 10)", body: #"{"value":"eA=="}"#) }
                let data = cluster.nodes[0].directory.split(separator: "/").dropLast().joined(separator: "/")
                symlink("/" + data, directory.path + "/data")
            }

            /// Runs the sections' commands in order, in one shell. Background jobs are killed when the shell exits.
            func run(_ titles: String...) throws -> Finished {
                var script =
                    "set -e\nPATH=\(Program.directory.shellQuoted):$PATH\ntrap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n"
                for title in titles { script += try #require(ProcessTests.BackupAndRecoveryTests.sections[title]) }
                script = script.replacing("localhost:8080", with: "127.0.0.1:\(cluster.nodes[0].apiPort)")
                for (port, own) in zip(8090...8093, ports) { script = script.replacing("\(port)", with: "\(own)") }
                TextFile.write(script, to: directory.path + "/page.sh")
                return try Finished("/bin/bash", ["-c", "cd \(directory.path) && bash page.sh"], within: 180)
            }
        }

        /// No other output follows a piped backup, however the pipe is named.
        @Test(arguments: ["-", "/dev/stdout"]) func backupWrittenToAPipeVerifies(name: String) throws {
            let node = try SingleNode()
            let directory = TemporaryDirectory()
            defer { extendLifetime((node, directory)) }
            let run = try Finished(
                "/bin/sh",
                [
                    "-c",
                    "cd \(directory.path) && \(Program.vikdb.shellQuoted) backup \(name) -endpoints 127.0.0.1:\(node.process.apiPort) "
                        + "| cat >copy && \(Program.vikdb.shellQuoted) backup -verify copy",
                ])
            #expect(run.exit == .code(0), "\(run.errors)")
        }

        @Test func documentedBackupRestoreAndConversionCommandsWork() throws {
            let world = try World()
            let run = try world.run("Set it up", "Check it", "Restore", "From one node to a cluster, and back")
            #expect(run.exit == .code(0), "\(run.output)\(run.errors)")
            #expect(run.output.contains("restorable: versions"), "\(run.output)")
            #expect(run.output.contains("restored 10 keys"), "\(run.output)")
        }

        @Test func documentedExportAndImportCommandsWork() throws {
            let world = try World()
            let run = try world.run("A single backup", "Export and import")
            #expect(run.exit == .code(0), "\(run.errors)")
            #expect(run.output.contains(#"{"key":"a2V0","value":"eA=="}"#), "\(run.output)")
            #expect(run.output.contains("imported 10 keys"), "\(run.output)")
        }

        /// Keys are not reported as imported until a majority has them.
        @Test func importWithoutAMajorityFailsAndReportsNoKeys() throws {
            let cluster = ClusterProcess(flags: ["-request-wait", "300"])
            try cluster.start()
            let survivor = try cluster.waitForLeader()
            for node in cluster.nodes where node !== survivor { node.kill() }
            let directory = TemporaryDirectory()
            defer { extendLifetime((cluster, directory)) }
            TextFile.write(#"{"key":"YQ==","value":"eA=="}"#, to: directory.path + "/keys.ndjson")
            let run = try Finished(
                Program.vikdb,
                ["import", directory.path + "/keys.ndjson", "-endpoints", "127.0.0.1:\(survivor.apiPort)"])
            // The node rejects the keys, or logs them before it notices the outage and may commit them later.
            #expect([.code(3), .code(4)].contains(run.exit) && !run.output.contains("imported"), "\(run.output)")
            #expect(run.errors.contains("0 keys were imported before"), "\(run.errors)")
        }

        /// A formerly standalone node is not the founder that empty nodes listing it in `-cluster` expect. They must
        /// still not bootstrap a cluster, and it accepts members as soon as it is ready.
        @Test func emptyNodeJoinsAFormerlyStandaloneNodeInsteadOfBootstrapping() throws {
            let directory = TemporaryDirectory()
            let addresses = Ports.take(2).map { "127.0.0.1:\($0)" }
            let api = Ports.take(2)
            func node(_ number: Int, _ flags: [String]) -> NodeProcess {
                NodeProcess(
                    nodeName: "node\(number + 1)", apiPort: api[number],
                    directory: "\(directory.path)/node\(number + 1)",
                    flags: flags)
            }
            func member(_ number: Int, of cluster: [String]) -> NodeProcess {
                let port = String(addresses[number].dropFirst("127.0.0.1:".count))
                return node(
                    number,
                    ["-node-id", "node\(number + 1)", "-replication-port", port, "-cluster"]
                        + [cluster.joined(separator: ",")])
            }
            let alone = node(0, [])
            try alone.start()
            try alone.waitUntilReady()
            alone.signal(SIGTERM)
            #expect(try alone.waitForExit() == .code(0))
            let first = member(0, of: [addresses[0]])
            let empty = member(1, of: addresses)
            defer {
                for node in [alone, first, empty] { node.kill() }
            }
            try first.start()
            try first.waitUntilReady()
            let body = #"{"node_id":"node3","address":"127.0.0.1:1"}"#
            _ = try poll(for: "a new member") {
                let answer = try first.administer("POST", "members", body)
                try #require([200, 503].contains(answer.status), "\(answer.text)")
                return answer.status == 200 ? true : nil
            }
            try empty.start()
            try poll(for: "a way to join; \(empty.log)") {
                empty.log.contains("vikdb add node2 \(addresses[1])") ? () : nil
            }
            // The empty node joins without changing its flags.
            let cluster = ClusterProcess([first, empty], in: directory)
            defer { extendLifetime(cluster) }
            try cluster.add(empty, at: Int(addresses[1].dropFirst("127.0.0.1:".count))!)
            try empty.waitUntilReady()
        }

        /// The only survivor of three continues alone, and the others retire when they return.
        @Test func survivorRecoversFromALostMajorityAndRetiresOldMembers() throws {
            let world = try World()
            let nodes = world.cluster.nodes
            let members = try nodes[0].members()
            // The others may have committed the key without this node, and recovery keeps only what it has.
            try poll(for: "the key at the survivor") { () -> Void? in
                let answer = try? nodes[0].client().request("GET", "/kv/a2V0")
                return answer?.status == 200 ? () : nil
            }
            defer { extendLifetime(world) }
            let recover = [
                "recover", nodes[0].directory, "-no-archive", "-lost", "node2,node3", "-yes-i-lose-what-others-have",
            ]
            let short = try Finished(Program.vikdb, ["recover", nodes[0].directory])
            #expect(short.exit == .code(64) && short.errors.contains("-lost node2,node3 -no-archive"))
            let rejected = try Finished(Program.vikdb, recover)
            #expect(rejected.exit != .code(0) && rejected.errors.contains("is locked"), "\(rejected.errors)")
            nodes[0].signal(SIGTERM)
            #expect(try nodes[0].waitForExit() == .code(0))
            // The remaining nodes are still a majority, and may have written more by now.
            let early = try Finished(Program.vikdb, recover)
            let namesThem = early.errors.contains("majority") || early.errors.contains("is further ahead")
            #expect(early.exit != .code(0) && namesThem, "\(early.errors)")
            for node in nodes[1...] { node.kill() }
            let run = try Finished(Program.vikdb, recover)
            #expect(run.exit == .code(0), "\(run.errors)")
            try nodes[0].start()
            _ = try world.cluster.waitForLeader(among: [nodes[0]])
            let client = nodes[0].client()
            #expect(try client.request("GET", "/kv/a2V0").json().value == "eA==")
            #expect(try client.request("PUT", "/kv/a2V0", body: #"{"value":"eQ=="}"#).status == 200)
            for node in nodes[1...] { try node.start() }
            for node in nodes[1...] { #expect(try node.waitForExit() != .code(0) && node.log.contains("retires")) }
            #expect(try client.request("GET", "/kv/a2V0").json().value == "eQ==")
            // With empty directories they would bootstrap another cluster, but the survivor tells them about its own.
            // They join it regardless of their flags.
            for node in nodes[1...] {
                node.kill()
                node.wipe()
            }
            for node in nodes[1...] { try node.start() }
            try poll(for: "a way to join; \(nodes[1].log)") {
                nodes[1...].allSatisfy { $0.log.contains("vikdb add \($0.nodeName) 127.0.0.1:") } ? () : nil
            }
            for node in nodes[1...] {
                try world.cluster.add(node, at: #require(members.first { $0.nodeId == node.nodeName }?.port))
                try world.cluster.waitForVoter(node)
                try node.waitUntilReady()
            }
            #expect(try nodes[1].client().request("GET", "/kv/a2V0").json().value == "eQ==")
        }

        /// Restores a fixture backup and returns the index at which the new cluster's log begins.
        private static func restore(into directory: String, _ flags: String...) throws -> UInt64 {
            let run = try Finished(
                Program.vikdb,
                [
                    "restore", Fixtures.folder("backup-1").path + "/small.vik", "-wal-path", directory + "/wal",
                    "-sstable-dir", directory + "/sstables",
                ] + flags)
            #expect(run.exit == .code(0), "\(run.errors)")
            return try #require(run.output.split(whereSeparator: \.isWhitespace).last.flatMap { UInt64($0) })
        }

        /// Restores one backup several times in quick succession, then once with `-above-version`.
        @Test func eachRestoreStartsAtADistinctVersion() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let indexes = try (1...3).map { try Self.restore(into: "\(directory.path)/\($0)") }
            #expect(Set(indexes).count == 3, "\(indexes)")
            let seen = indexes.max()! + 1 << 30
            let above = try Self.restore(into: directory.path + "/above", "-above-version", "\(seen)")
            #expect(above > seen && above < 1 << 48)
            // Clients see the higher versions.
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/above", flags: [])
            defer { node.kill() }
            try node.start()
            try node.waitUntilReady()
            let put = try node.client().request("PUT", "/kv/YQ", body: #"{"value":"eA=="}"#)
            #expect(try put.json().version ?? 0 > above, "\(put.text)")
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(0))
            let recovered = try Finished(
                Program.vikdb, ["recover", directory.path + "/above", "-above-version", "\(UInt64(1) << 48)"])
            #expect(recovered.exit == .code(64) && recovered.errors.contains("expected a whole number"))
        }

        /// If a node sends nothing or fails partway, the next is tried. The whole file comes from one node.
        @Test(.tags(.realTime)) func backupRestartsAtTheNextNodeAfterAFailure() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            try single.fill()
            let directory = TemporaryDirectory()
            let file = directory.path + "/backup.vik"
            let source = "127.0.0.1:\(single.process.apiPort)"
            let frozenPort = Ports.take()
            let frozen = try PortHolder(frozenPort)
            let half = try HalfAnswer(of: TextFile.bytes(Fixtures.folder("backup-1").path + "/small.vik"))
            defer { extendLifetime((directory, frozen, half)) }
            let endpoints = "127.0.0.1:\(frozenPort),127.0.0.1:\(half.port),\(source)"
            let start = monotonicNanoseconds()
            let run = try Finished(Program.vikdb, ["backup", file, "-endpoints", endpoints])
            #expect(run.exit == .code(0) && run.output.hasPrefix("20 keys"), "\(run.output)\(run.errors)")
            #expect(secondsSince(start) < 20)
            let lines = run.errors.split(separator: "\n")
            #expect(
                lines.count == 2 && lines[0].hasSuffix("starting over with http://127.0.0.1:\(half.port)"), "\(lines)")
            #expect(lines[0].contains("does not answer") && lines[1].hasSuffix("starting over with http://\(source)"))
            #expect(try Finished(Program.vikdb, ["backup", "-verify", file]).output == run.output)

            // Piped output cannot be taken back, so the backup does not restart.
            let piped = try Finished(
                Program.vikdb, ["backup", "-", "-endpoints", "127.0.0.1:\(half.port),\(source)"])
            #expect(piped.exit == .code(1) && !piped.errors.contains("starting over"), "\(piped.errors)")
        }

        @Test func backupGivesUpOnASilentNodeAfterItsTimeout() throws {
            let directory = TemporaryDirectory()
            let port = Ports.take()
            let frozen = try PortHolder(port)
            defer { extendLifetime((directory, frozen)) }
            let arguments = ["backup", directory.path + "/b", "-endpoints", "127.0.0.1:\(port)", "-timeout", "1s"]
            // Without the flag it would wait for a minute.
            let run = try Finished(Program.vikdb, arguments, within: 40)
            #expect(run.exit == .code(1) && run.errors.contains("does not answer"), "\(run.errors)")
        }

        @Test func backupWaitsForARestartingNode() throws {
            let single = try SingleNode()
            let directory = TemporaryDirectory()
            defer { extendLifetime((single, directory)) }
            single.process.kill()
            let run = try ChildProcess(
                Program.vikdb, ["backup", directory.path + "/b", "-endpoints", "127.0.0.1:\(single.process.apiPort)"],
                logs: directory.path + "/backup")
            try poll(for: "the notice") { run.errors.contains("retrying until -timeout") ? () : nil }
            try single.process.start()
            #expect(try run.wait() == .code(0), "\(run.errors)")
        }

        /// All machines have moved: the same stores are at new addresses.
        @Test func clusterMovesToNewAddressesAndRemembersThem() throws {
            let directory = TemporaryDirectory()
            let old = Ports.take(3)
            let new = Ports.take(3)
            let api = Ports.take(3)
            func cluster(_ ports: [Int], _ flags: [String]) -> ClusterProcess {
                ClusterProcess(
                    (0..<3).map { place in
                        NodeProcess(
                            nodeName: "node\(place + 1)", apiPort: api[place],
                            directory: "\(directory.path)/node\(place + 1)",
                            flags: [
                                "-node-id", "node\(place + 1)", "-replication-port", "\(ports[place])", "-cluster",
                                ports.map { "127.0.0.1:\($0)" }.joined(separator: ","),
                            ] + flags)
                    }, in: directory)
            }
            let before = cluster(old, [])
            try before.start()
            try before.putAtLeader("/kv/YQ", body: #"{"value":"eA=="}"#)
            for node in before.nodes { node.signal(SIGTERM) }
            for node in before.nodes { #expect(try node.waitForExit() == .code(0)) }
            // Another process now holds the old addresses.
            let others = try old.map { try PortHolder($0) }
            defer { extendLifetime(others) }

            // Without the flag, the node asks for it.
            let lost = cluster(new, [])
            try lost.nodes[0].start()
            #expect(try lost.nodes[0].waitForExit() == .code(1))
            #expect(lost.nodes[0].log.contains("-new-addresses"))

            let changes = zip(old, new).map { "127.0.0.1:\($0)=127.0.0.1:\($1)" }.joined(separator: ",")
            let moved = cluster(new, ["-new-addresses", changes])
            try moved.start()
            #expect(try moved.nodes[2].client().request("GET", "/kv/YQ").json().value == "eA==")
            try poll(for: "the new addresses in the log") {
                let members = try? moved.nodes[1].client().request("GET", "/cluster/members").text
                return new.allSatisfy { members?.contains("127.0.0.1:\($0)") ?? false } ? () : nil
            }
            try poll(for: "each node to need the flag no more") {
                moved.nodes.allSatisfy { $0.log.contains("-new-addresses can be removed") } ? () : nil
            }
            for node in moved.nodes { node.signal(SIGTERM) }
            for node in moved.nodes { #expect(try node.waitForExit() == .code(0)) }

            // The addresses are now stored, so the flag is no longer needed.
            let after = cluster(new, [])
            try after.start()
            #expect(try after.nodes[0].client().request("GET", "/kv/YQ").json().value == "eA==")
        }
    }
}

/// A server that disconnects halfway through each response. Runs on its own thread until deinitialized.
private final class HalfAnswer: Sendable {
    let port = Ports.take()
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    init(of body: [UInt8]) throws {
        var answer = ByteBuffer(string: "HTTP/1.1 200 OK\r\nContent-Length: \(body.count)\r\n\r\n")
        answer.writeBytes(body[..<(body.count / 2)])
        _ = try ServerBootstrap(group: group)
            .childChannelInitializer { [answer] socket in
                socket.eventLoop.makeCompletedFuture {
                    try socket.pipeline.syncOperations.addHandler(Handler(answer))
                }
            }
            .bind(host: "127.0.0.1", port: port).wait()
    }

    deinit {
        try? group.syncShutdownGracefully()
    }

    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        private let answer: ByteBuffer

        init(_ answer: ByteBuffer) {
            self.answer = answer
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            context.writeAndFlush(wrapOutboundOut(answer)).assumeIsolated().whenComplete { _ in
                context.close(promise: nil)
            }
        }
    }
}
