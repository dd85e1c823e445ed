import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb get`, `put`, and the other client commands.
    @Suite struct CommandLineTests {
        private static func run(_ node: NodeProcess, _ arguments: String...) throws -> Finished {
            try run([node], arguments)
        }

        private static func run(_ nodes: [NodeProcess], _ arguments: [String]) throws -> Finished {
            let endpoints = nodes.map { "\($0.host):\($0.apiPort)" }.joined(separator: ",")
            return try Finished(Program.vikdb, arguments + ["-endpoints", endpoints])
        }

        @Test func getPutAndDeleteHonourEncodingsAndConditions() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let put = try Self.run(node, "put", "a/b c", "some value")
            #expect(put.exit == .code(0), "\(put.errors)")
            let version = put.output.dropLast()
            #expect(Int(version) != nil)
            #expect(try Self.run(node, "get", "a/b c").output == "some value\n")
            #expect(try Self.run(node, "get", "a/b c", "-output", "raw").output == "some value")
            #expect(try Self.run(node, "get", "YS9iIGM=", "-key-encoding", "base64").output == "some value\n")
            #expect(
                try Self.run(node, "get", "612f622063", "-key-encoding", "hex", "-output", "hex").output
                    == "736f6d652076616c7565\n")
            #expect(try Self.run(node, "get", "a/b c", "-output", "json").output.contains("\"version\":\(version)"))

            #expect(try Self.run(node, "get", "none").exit == .code(1))
            #expect(try Self.run(node, "put", "a/b c", "x", "-if-absent").exit == .code(2))
            #expect(try Self.run(node, "put", "a/b c", "x", "-if-version", "\(version)").exit == .code(0))
            #expect(try Self.run(node, "put", "a/b c", "y", "-if-version", "\(version)").exit == .code(2))
            #expect(try Self.run(node, "delete", "none", "-if-exists").exit == .code(2))
            // A local I/O error has its own exit status.
            #expect(try Self.run(node, "put", "b", "-file", "/none").exit == .code(74))
            #expect(try Self.run(node, "put", "a/b c", "-file", "/proc/version").exit == .code(0))
            #expect(try Self.run(node, "get", "a/b c").output == TextFile.read("/proc/version") + "\n")
            #expect(try Self.run(node, "delete", "a/b c").exit == .code(0))
            #expect(try Self.run(node, "get", "a/b c").exit == .code(1))
        }

        @Test func incrementPrintsTheSumAndRejectsNonNumbers() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            #expect(try Self.run(node, "increment", "n").output == "1\n")
            for _ in 0..<2 {
                #expect(try Self.run(node, "increment", "n", "41", "-idempotency-key", "k").output == "42\n")
            }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            TextFile.write("increment n -2\ntouch n 1h any\nget n\n", to: directory.path + "/script")
            #expect(try Self.run(node, "txn", directory.path + "/script").output == "n\t40\nn\t40\n")
            _ = try Self.run(node, "put", "n", "many")
            #expect(try Self.run(node, "increment", "n").exit == .code(5))
        }

        @Test func touchRequiresTheVersionOrAnOverride() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            #expect(try Self.run(node, "touch", "a", "-ttl", "1h", "-any-version").exit == .code(1))
            let version = String(try Self.run(node, "put", "a", "x", "-ttl", "1m").output.dropLast())
            #expect(try Self.run(node, "touch", "a", "-ttl", "1h").exit == .code(64))
            #expect(try Self.run(node, "touch", "a", "-ttl", "1h", "-if-version", "1").exit == .code(2))
            #expect(try Self.run(node, "touch", "a", "-ttl", "1h", "-if-version", version).exit == .code(0))
            let line = try Self.run(node, "scan", "-output", "json").output
            #expect(line.contains(/"created":\d+,"expires_in":3\d\d\d,/), "\(line)")
        }

        @Test func getWaitsForAKeyToAppear() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            #expect(try Self.run(node, "get", "a", "-wait", "1s").exit == .code(1))
            let writer = Workers(1) { _ in
                _ = try? poll(for: "the waiting command") {
                    try node.client().request("GET", "/metrics").text.contains("\nvikdb_watchers 1\n") ? () : nil
                }
                _ = try? node.client().request("PUT", "/raw/a", body: "here")
            }
            #expect(try Self.run(node, "get", "a", "-wait", "5m").output == "here\n")
            try writer.wait()
        }

        /// Scans several pages of keys, forwards and backwards, in a store that also has non-text bytes.
        @Test func scanPagesReversesAndCountsKeys() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let lines = (0..<2_500).map { number in
                #"{"key":"\#("key/\(10_000 + number)".base64)","value":"\#("\(number)".base64)"}"#
            }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            try (lines.joined(separator: "\n") + "\n").write(
                toFile: directory.path + "/keys", atomically: true, encoding: .utf8)
            #expect(try Self.run(node, "import", directory.path + "/keys").exit == .code(0))
            _ = try Self.run(node, "put", "ff00", "a\tb\n\\", "-key-encoding", "hex")

            let scan = try Self.run(node, "scan", "-prefix", "key/")
            let expected = (0..<2_500).map { "key/\(10_000 + $0)\t\($0)" }
            #expect(scan.output.split(separator: "\n").map(String.init) == expected)
            let last = try Self.run(node, "scan", "-prefix", "key/", "-reverse", "-keys-only", "-limit", "2")
            #expect(last.output == "key/12499\nkey/12498\n")
            #expect(try Self.run(node, "scan", "-count").output == "2501\n")
            #expect(try Self.run(node, "delete", "-prefix", "key/").output == "2500\n")
            #expect(try Self.run(node, "scan", "-count").output == "1\n")
        }

        /// One command's output is valid input for another.
        @Test func putReadsStandardInputAndImportAcceptsScanOutput() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            func shell(_ script: String) throws -> Finished {
                let endpoints = "VIKDB_ENDPOINTS= http://127.0.0.1:\(node.apiPort)/ "
                return try Finished(
                    "/usr/bin/env",
                    ["-C", directory.path, endpoints, "/bin/sh", "-c", "PATH=$0:$PATH; " + script, Program.directory])
            }
            #expect(try shell("printf 'a\\0b' | vikdb put now -").exit == .code(0))
            #expect(try Self.run(node, "get", "now", "-output", "hex").output == "610062\n")
            #expect(try shell("printf - | vikdb put dash -").exit == .code(0))
            #expect(try Self.run(node, "get", "dash").output == "-\n")

            let copied = try shell("vikdb scan -output json >keys; vikdb delete -prefix now; vikdb import keys")
            #expect(copied.output == "1\nimported 2 keys\n", "\(copied.errors)")
            #expect(try Self.run(node, "get", "now", "-output", "hex").output == "610062\n")
            let keysAlone = try shell("vikdb scan -output json -keys-only | vikdb import -")
            #expect(keysAlone.exit == .code(1) && keysAlone.errors.contains("line 1: \"value\" is missing"))
        }

        /// If no node is running, the command says so immediately and then suggests a fix.
        @Test func commandWithoutANodeReportsWaitingAndThenSuggestsAFix() throws {
            let endpoints = Ports.take(2).map { "http://127.0.0.1:\($0)" }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let run = try ChildProcess(
                Program.vikdb, ["get", "a", "-endpoints", endpoints.joined(separator: ",")],
                logs: directory.path + "/get")
            try poll(for: "what it waits for") {
                endpoints.allSatisfy(run.errors.contains) && run.errors.contains("Connection refused") ? () : nil
            }
            #expect(run.ended == nil)
            #expect(try run.wait() == .code(4))
            let last = run.errors.split(separator: "\n").last ?? ""
            for mention in endpoints + ["vikdb get: ", "-endpoints", "VIKDB_ENDPOINTS", "Start a node"] {
                #expect(last.contains(mention), "\(last)")
            }
            #expect(run.output.isEmpty)
        }

        /// With standard output closed, messages must not end up in the backup and corrupt it.
        @Test func closedStandardOutputDoesNotCorruptABackup() throws {
            let single = try SingleNode()
            let directory = TemporaryDirectory()
            defer { extendLifetime((single, directory)) }
            let backup = "\(Program.vikdb.shellQuoted) backup \(directory.path)/backup"
            let run = try Finished(
                "/bin/sh",
                ["-c", "\(backup) -endpoints 127.0.0.1:\(single.process.apiPort) >&- && \(backup) -verify"])
            #expect(run.exit == .code(0), "\(run.errors)")
        }

        @Test func cryptographyStillWorksWhileACommandExits() throws {
            let library = try PreloadedLibrary("late-digest.c")
            defer { extendLifetime(library) }
            let run = try CommandShell().run("LD_PRELOAD=\(library.path) vikdb setup create prod 127.0.0.1")
            #expect(run.exit == .code(0) && run.errors.contains("hashed during exit"), "\(run.errors)")
        }

        /// Commands wait for a node that is restarting.
        @Test func commandWaitsForARestartingNode() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            single.process.kill()
            let run = try ChildProcess(
                Program.vikdb, ["put", "a", "1", "-endpoints", "127.0.0.1:\(single.process.apiPort)"],
                logs: directory.path + "/put")
            try poll(for: "what it waits for") { run.errors.contains("waiting") ? () : nil }
            try single.process.start()
            #expect(try run.wait() == .code(0), "\(run.errors)")
        }

        @Test func txnRunsAScriptAndExitsWithItsOutcome() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let script = directory.path + "/lock"
            try """
            # take the lock, or say who has it
            if missing lock
            put lock "me and \\"you\\""
            get lock
            else
            get lock
            """.write(toFile: script, atomically: true, encoding: .utf8)
            let first = try Self.run(node, "txn", script)
            #expect(first.exit == .code(0) && first.output == "lock\tme and \"you\"\n", "\(first.errors)")
            let second = try Self.run(node, "txn", script)
            #expect(second.exit == .code(2) && second.output == first.output)
            // A script accepts values as scan prints them, and may be saved in Windows format.
            try "\u{FEFF}put x \"multi\\nline\\\\\\u{200e}\"\r\nget x\r\n".write(
                toFile: script, atomically: true, encoding: .utf8)
            #expect(try Self.run(node, "txn", script).output == "x\tmulti\\nline\\\\\\u{200e}\n")
            try "put a".write(toFile: script, atomically: true, encoding: .utf8)
            let wrong = try Self.run(node, "txn", script)
            #expect(wrong.exit == .code(64) && wrong.errors.contains("line 1"))
        }

        /// Every command works through any node, even while others are down.
        @Test func commandsWorkThroughAnyNodeWhileOthersAreDown() throws {
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let followers = cluster.nodes.filter { $0 !== leader }
            for node in cluster.nodes { try node.waitUntilReady() }
            #expect(try Self.run(followers[0], "put", "a", "1").exit == .code(0))
            #expect(try Self.run(followers[1], "get", "a").output == "1\n")
            let status = try Self.run(followers[0], "status")
            #expect(status.exit == .code(0) && status.output.contains("leader") && status.output.contains(" ms"))
            #expect(try Self.run(followers[0], "members").output == "node1\nnode2\nnode3\n")
            let top = try Self.run(followers[0], "top")
            #expect(top.exit == .code(0) && top.output.split(separator: "\n").count == 5, "\(top.output)\(top.errors)")
            #expect(!top.output.contains("not responding"))
            #expect(try Self.run(cluster.nodes, ["health", "-timeout", "50s"]).exit == .code(0))

            // Membership and leadership changes also work through a follower.
            let transfer = try Self.run(followers[0], "transfer", followers[0].nodeName)
            #expect(transfer.exit == .code(0), "\(transfer.errors)")
            #expect(try cluster.waitForLeader() === followers[0])
            #expect(try Self.run(followers[1], "add", "node4", "127.0.0.1:1", "-learner").exit == .code(0))
            #expect(try Self.run(followers[1], "remove", "node4").exit == .code(0))
            #expect(try Self.run(followers[1], "remove", "node4").exit == .code(1))

            // A hung node does not keep clients from reaching the others.
            leader.signal(SIGSTOP)
            // The timeout is no shorter than the three commands may take, so none can have waited for it.
            let start = Date()
            #expect(try Self.run([leader, followers[0]], ["put", "b", "1", "-timeout", "50s"]).exit == .code(0))
            #expect(try Self.run([leader, followers[1]], ["get", "a", "-timeout", "50s"]).output == "1\n")
            #expect(try Self.run(followers[0], "status", "-timeout", "50s").exit == .code(0))
            #expect(-start.timeIntervalSinceNow < 50)
            leader.signal(SIGCONT)

            // The first endpoint is down, and so is the leader.
            followers[0].kill()
            let put = try Self.run([followers[0], leader], ["put", "a", "2", "-timeout", "50s"])
            #expect(put.exit == .code(0), "\(put.errors)")
            #expect(try Self.run(cluster.nodes, ["health"]).exit == .code(4))
            leader.kill()
            let late = try Finished(
                Program.vikdb, ["get", "a", "-timeout", "1", "-endpoints", "127.0.0.1:\(followers[1].apiPort)"])
            #expect(late.exit == .code(4) && late.errors.contains("vikdb get: "), "\(late.errors)")
        }

        @Test(arguments: [
            (["gte", "a"], "there is no command \"gte\""),
            (["put", "a", "b", "-if-absent", "-if-exists"], "mutually exclusive"),
            (["delete"], "expected either a key or -prefix"), (["put", "a"], "expected either a value or -file"),
            (["scan", "-count", "-limit", "3"], "-count"), (["get", "a", "-output", "xml"], "vikdb get -help"),
            (["get", "a", "-endpoints", "ftp://x"], "expected http://host:port"),
        ])
        func invalidArgumentsAreUsageErrors(arguments: [String], mention: String) throws {
            let run = try Finished(Program.vikdb, arguments)
            #expect(run.exit == .code(64) && run.errors.contains(mention), "\(run.errors)")
        }

        /// bash and zsh complete every command.
        @Test(arguments: ["bash", "zsh"]) func completionScriptsListTheCommands(shell: String) throws {
            let script = try Finished(Program.vikdb, ["--generate-completion-script", shell])
            #expect(script.exit == .code(0))
            for command in ["get", "txn", "transfer", "backup"] { #expect(script.output.contains(command)) }
        }
    }
}
