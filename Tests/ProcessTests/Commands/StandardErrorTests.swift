import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Nodes whose log reader, such as docker, journald or `| less`, has stalled.
    @Suite struct StandardErrorTests {
        /// The event loop logs heavily to a full pipe. Reads, writes, probes and SIGTERM still work.
        @Test(.tags(.realTime)) func stalledLogReaderBlocksNeitherRequestsNorShutdown() throws {
            let pipe = UnreadPipe()
            defer { extendLifetime(pipe) }
            let flags: [String] = ["-log-level", "trace"] + ClusterProcess.stableLeaderFlags
            let cluster = ClusterProcess(flags: flags) { directory in
                directory.hasSuffix("/node1") ? pipe.prefix : []
            }
            defer { extendLifetime(cluster) }
            try cluster.start()
            let node = cluster.nodes[0]
            try node.waitUntilReady()
            let leader = try cluster.waitForLeader()
            pipe.fill()
            // A dead peer makes the loop log repeatedly.
            let other = try #require(cluster.nodes.first { $0 !== node && $0 !== leader })
            other.kill()

            let client = node.client()
            // A slow sync or an election causes 503 for a moment. A loop that waits for the pipe would never recover.
            func get(_ path: String) throws -> HTTPAnswer {
                try retryingUnavailable(path) { try client.request("GET", path) }
            }
            let start = monotonicNanoseconds()
            var rounds = 0
            // Run for longer than the timeouts for a stale status and a silent node.
            while secondsSince(start) < 7 || rounds <= 10 {
                rounds += 1
                usleep(10_000)
                let body = #"{"value":"\#("value\(rounds)".base64)"}"#
                try cluster.putAtLeader("/kv/\("key".pathKey)", body: body)
                let answer = try get("/kv/\("key".pathKey)")
                #expect(try answer.json().value == "value\(rounds)".base64, "\(answer.text)")
                // Only a loop that is blocked for seconds fails this probe, so it is not repeated.
                #expect(try client.request("GET", "/livez").status == 200)
                for probe in ["/readyz", "/health"] {
                    let answer = try get(probe)
                    #expect(answer.status == 200, "\(probe): \(answer.text)")
                }
            }
            let stop = monotonicNanoseconds()
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(0))
            print("SIGTERM to exit with a full pipe: \(Int(secondsSince(stop) * 1_000)) ms, \(rounds) rounds before")
        }

        /// The pipe is full before the first line is logged.
        @Test func nodeStartsServesAndStopsWithAFullLogPipe() throws {
            let pipe = UnreadPipe()
            defer { extendLifetime(pipe) }
            pipe.fill()
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/node", prefix: pipe.prefix,
                flags: ["-log-level", "trace"])
            defer { node.kill() }
            try node.start()
            try node.waitUntilReady()
            #expect(
                try node.client().request("PUT", "/kv/\("key".pathKey)", body: #"{"value":"eA=="}"#).status == 200)
            node.signal(SIGHUP)
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(0))
            // No descriptor shared with other processes was made non-blocking, so nothing was written.
            #expect(pipe.read().allSatisfy { $0 == "\n" })
        }

        /// Failed starts and file inspection commands still exit with the right status.
        @Test(
            arguments: [
                (["-no-such-flag"], 64), (["-wal-path", "/proc/none/wal"], 1), (["check", "/none"], 2),
                (["dump", "/none"], 2),
            ] as [([String], Int32)])
        func failingCommandsStillExitWithAFullLogPipe(arguments: [String], status: Int32) throws {
            let pipe = UnreadPipe()
            defer { extendLifetime(pipe) }
            pipe.fill()
            let command = pipe.prefix + [Program.vikdb] + arguments
            let run = try Finished(command[0], Array(command.dropFirst()))
            #expect(run.exit == .code(status))
        }

        /// A reader that resumes gets all buffered lines in order, and the shutdown messages.
        @Test func logReaderThatResumesGetsTheBufferedLines() throws {
            let pipe = UnreadPipe()
            defer { extendLifetime(pipe) }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/node", prefix: pipe.prefix,
                flags: [])
            defer { node.kill() }
            pipe.fill()
            try node.start()
            try node.waitUntilReady()
            var text = ""
            _ = try poll(for: "the line of the start") {
                text += pipe.read()
                return text.contains("API listening") ? true : nil
            }
            // SIGHUP logs one line, and the node keeps running.
            node.signal(SIGHUP)
            _ = try poll(for: "a line about SIGHUP; \(text)") {
                text += pipe.read()
                return text.contains("SIGHUP") ? true : nil
            }
            #expect(try node.client().request("GET", "/livez").status == 200)
            node.signal(SIGINT)
            #expect(try node.waitForExit() == .code(0))
            text += pipe.read()
            #expect(text.contains("notice stopping") && text.hasSuffix(" notice stopped\n"), "\(text)")
        }
    }
}
