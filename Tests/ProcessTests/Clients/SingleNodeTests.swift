import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct SingleNodeTests {
        @Test(.needs(.curl)) func clientThatSpeaksOnlyHTTP2IsNamedInTheLogOnce() throws {
            let node = try SingleNode(flags: ["-http-threads", "1"])
            defer { extendLifetime(node) }
            try CommandShell(node).run(
                "for _ in 1 2 3; do curl -s --http2-prior-knowledge $VIKDB_ENDPOINTS/health; done")
            try node.process.waitForLine("probably gRPC")
            #expect(node.process.log.split(separator: "probably gRPC").count == 2)
        }

        @Test func standaloneNodeReportsSingleNodeMode() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let client = node.process.client()
            // A node that serves reads may still be unhealthy, for example while other tests keep its disk busy.
            let health = try poll(for: "a healthy node") {
                let response = try client.request("GET", "/health")
                return response.status == 200 ? response : nil
            }
            let body = try health.json()
            #expect(body.role == "single-node")
            #expect(body.status == "healthy")
            #expect(body.memtableSize != nil && body.walSize != nil && body.sstableCount != nil)
            let status = try client.request("GET", "/cluster/status").json()
            #expect(status.replication == false)
            #expect(status.mode == "single-node")
            // A separate thread writes the log lines.
            _ = try poll(for: "its first lines") {
                node.process.log.contains("API listening") ? true : nil
            }
            #expect(!node.process.log.contains("Cluster mode enabled"))
        }

        /// Sends SIGKILL during writes, several times. Every acknowledged write survives the restart, in the log or in
        /// flushed tables.
        @Test func killedNodeKeepsWhatItAcknowledged() throws {
            let node = try SingleNode(flags: ["-memtable-max-size", "65536", "-log-segment-size", "65536"])
            defer { extendLifetime(node) }
            var acknowledged: [Int] = []
            let filling = String(repeating: "v", count: 700).base64
            for round in 0..<4 {
                let client = node.process.client()
                // Each round fills two memtables.
                let first = round * 1_000_000
                for number in first..<first + 200 {
                    let answer = try client.request(
                        "PUT", "/kv/\("key\(number)".pathKey)", body: #"{"value":"\#(filling)"}"#)
                    if answer.status == 200 { acknowledged.append(number) }
                }
                node.process.kill()
                try node.process.start()
                try node.waitUntilReady()
            }
            #expect(acknowledged.count > 100)
            let client = node.process.client()
            let lost = try acknowledged.filter { number in
                try client.request("GET", "/kv/\("key\(number)".pathKey)").json().value != filling
            }
            #expect(lost.isEmpty, "\(lost.count) of \(acknowledged.count) are lost, first \(lost.first ?? 0)")
            let tables = try client.request("GET", "/health").json().sstableCount
            print("acknowledged and found again: \(acknowledged.count) writes, \(tables ?? 0) tables")
            #expect(tables ?? 0 > 0, "nothing was flushed, so only the log was tried")
        }

        /// On SIGTERM, each request in flight gets a response or a closed connection, the node exits with status 0, and
        /// acknowledged writes survive.
        @Test func sigtermUnderLoadExitsCleanlyAndKeepsAcknowledgedWrites() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let stop = StopFlag()
            let process = node.process
            let counts = Shared<[Int]>(Array(repeating: 0, count: 8))
            let workers = Workers(8) { number in
                let client = process.client()
                while !stop.isSet {
                    let key = "\(number)-\(counts.value[number])".pathKey
                    let answer = try? client.request("PUT", "/kv/\(key)", body: #"{"value":"eA=="}"#)
                    guard let answer else { return }
                    // A slow sync may cause a rejection before the signal.
                    if answer.status == 200 { counts.change { $0[number] += 1 } }
                }
            }
            try poll(for: "writes of every client") { counts.value.allSatisfy { $0 >= 50 } ? () : nil }
            let start = monotonicNanoseconds()
            process.signal(SIGTERM)
            #expect(try process.waitForExit() == .code(0))
            print("SIGTERM under load to exit: \(Int(secondsSince(start) * 1_000)) ms")
            stop.raise()
            try workers.wait()
            try process.start()
            try node.waitUntilReady()
            let client = process.client()
            for (number, count) in counts.value.enumerated() {
                #expect(count > 0)
                let lost = try (0..<count).filter { index in
                    try client.request("GET", "/kv/\("\(number)-\(index)".pathKey)").status != 200
                }
                #expect(lost.isEmpty, "\(lost.count) of \(count) of client \(number) are lost")
            }
        }

        @Test func signalRightAfterTheFirstWriteCausesAnOrderlyStop() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            try node.stop()
            for _ in 0..<10 {
                try node.process.start()
                try poll(everyMilliseconds: 1, for: "the first write") { () -> Void? in
                    let answer = try? node.process.client().request("PUT", "/raw/key", body: "x")
                    return answer?.status == 200 ? () : nil
                }
                try node.stop()
                #expect(!node.process.log.contains("before the node had started"), "\(node.process.log)")
            }
        }

        /// Idle clients on all listeners share a budget derived from the file descriptor limit. The remaining
        /// descriptors are reserved for the node, probes and operators.
        @Test(arguments: [(640, 128, false), (960, 448, true)])
        func idleClientsCannotExhaustFileDescriptors(limit: Int, room: Int, hasAdmin: Bool) throws {
            let adminPort = Ports.take()
            let node = try SingleNode(
                flags: ["-memtable-max-size", "65536", "-http-threads", "1"]
                    + (hasAdmin ? ["-admin-addr", "127.0.0.1:\(adminPort)"] : []),
                after: "ulimit -n \(limit)")
            defer { extendLifetime(node) }
            // A separate thread writes the log, and a busy disk causes warnings of its own.
            let warning = try poll(for: "a warning about the limit; the log:\n\(node.process.log)") {
                let lines = node.process.log.split(separator: "\n")
                let warnings = lines.filter { $0.contains(" warning ") && $0.contains("file descriptors") }
                return warnings.isEmpty ? nil : warnings
            }
            #expect(warning.count == 1)
            #expect(warning.first?.contains("\(limit) file descriptors") == true, "\(node.process.log)")
            #expect(warning.first?.contains("\(room) API connections") == true)
            #expect(warning.first?.contains("ulimit -n") == true)

            let missing = "/kv/\("none".pathKey)"
            let busy = node.process.client()
            #expect(try busy.request("GET", missing).status == 404)
            var idle: [TestClient] = []
            while idle.count < room + 100 {
                // Split them between the listeners, if there are two.
                idle.append(TestClient(port: hasAdmin && idle.count < room / 2 ? adminPort : node.process.apiPort))
                #expect(idle.last!.request("GET", missing)?.status == 404)
            }
            // The newest connections have evicted older ones.
            _ = try poll(for: "the end of the others") {
                (room - 28...room).contains(idle.count { !$0.isClosedByServer }) ? true : nil
            }
            try node.process.waitUntilReady()
            if hasAdmin { #expect(try HTTPClient(port: adminPort).request("GET", missing).status == 404) }
            // The node can still write tables.
            let filling = String(repeating: "v", count: 1_000).base64
            for number in 0..<200 {
                let answer = try busy.request(
                    "PUT", "/kv/\("key\(number)".pathKey)", body: #"{"value":"\#(filling)"}"#)
                #expect(answer.status == 200 || answer.status == 429, "\(answer.text)")
            }
            _ = try poll(for: "a table") {
                try busy.request("GET", "/health").json().sstableCount ?? 0 > 0 ? true : nil
            }
            extendLifetime(idle)
        }

        /// When file descriptors run out, the node neither stops nor spins. Work that needs one waits until one is
        /// free.
        @Test func nodeWaitsWithoutSpinningWhenFileDescriptorsRunOut() throws {
            let node = try SingleNode(flags: ["-memtable-max-size", "65536"])
            defer { extendLifetime(node) }
            let id = try #require(node.process.processID)
            let busy = node.process.client()
            #expect(try busy.request("GET", "/livez").status == 200)
            func limitDescriptors(_ count: Int) throws {
                let run = try Finished("/usr/bin/prlimit", ["--pid", "\(id)", "--nofile=\(count):"])
                #expect(run.exit == .code(0), "\(run.errors)")
            }
            // The limit applies to the numbers of new descriptors. Only the standard streams are below this one, so a
            // connection or file that the node closes later makes no room.
            try limitDescriptors(3)
            // A client that cannot be accepted waits in the backlog, and costs next to nothing.
            let late = Shared<HTTPAnswer?>(nil)
            let workers = Workers(1) { _ in
                let answer = try? node.process.client(timeout: 30).request("GET", "/livez")
                late.change { $0 = answer }
            }
            _ = try poll(for: "a line about connections; the log:\n\(node.process.log)") {
                node.process.log.contains("cannot accept client connections") ? true : nil
            }
            let before = processorSeconds(of: id)
            let start = monotonicNanoseconds()
            usleep(1_000_000)
            let share = (processorSeconds(of: id) - before) / secondsSince(start)
            #expect(share < 0.5, "\(share) of a processor")
            // A memtable is full, and its table cannot be created.
            let filling = String(repeating: "v", count: 1_000).base64
            _ = try poll(for: "a line about files; the log:\n\(node.process.log)") {
                let key = "key\(Int.random(in: 0..<1_000_000))".pathKey
                let answer = try busy.request("PUT", "/kv/\(key)", body: #"{"value":"\#(filling)"}"#)
                #expect([200, 429, 503].contains(answer.status), "\(answer.text)")
                return node.process.log.contains("waits for a file descriptor") ? true : nil
            }
            #expect(try busy.request("GET", "/livez").status == 200)
            #expect(late.value == nil)
            try limitDescriptors(1_024)
            try workers.wait()
            #expect(late.value?.status == 200)
            _ = try poll(for: "a table") {
                try busy.request("GET", "/health").json().sstableCount ?? 0 > 0 ? true : nil
            }
            let lines = node.process.log.split(separator: "\n").filter {
                $0.contains("waits for a file descriptor")
            }
            #expect(lines.count == 1, "\(lines)")
        }

        /// A stopping node responds to requests that are waiting for a majority before it closes its connections.
        @Test(.tags(.realTime)) func shutdownRespondsToRequestsWaitingForAMajority() throws {
            // With these timeouts, only the shutdown ends the requests: they do not expire, and the isolated leader
            // does not step down first.
            let cluster = ClusterProcess(flags: ["-election-timeout", "6000-7000", "-request-wait", "60s"])
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let key = "key".pathKey
            #expect(try leader.client().request("PUT", "/kv/\(key)", body: #"{"value":"eA=="}"#).status == 200)
            for node in cluster.nodes where node !== leader { node.kill() }
            let answers = Shared<[String: HTTPAnswer]>([:])
            let workers = Workers(2) { number in
                let method = ["GET", "PUT"][number]
                let body = method == "PUT" ? #"{"value":"eQ=="}"# : nil
                let answer = try? leader.client(timeout: 30).request(method, "/kv/\(key)", body: body)
                answers.change { $0[method] = answer }
            }
            try poll(for: "a read and a write that wait") {
                let waiting = try leader.metric("vikdb_waiting_reads") + leader.metric("vikdb_waiting_writes")
                return waiting == 2 ? () : nil
            }
            #expect(answers.value.isEmpty)
            leader.signal(SIGTERM)
            #expect(try leader.waitForExit() == .code(0))
            try workers.wait()
            let read = try #require(answers.value["GET"])
            #expect(read.status == 503)
            #expect(try read.json().error?.contains("the node is stopping") == true, "\(read.text)")
            let write = try #require(answers.value["PUT"])
            #expect(write.status == 503)
            #expect(try write.json().outcome == "unknown", "\(write.text)")
        }

        @Test func secondSignalExitsImmediately() throws {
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
            // A write that is stuck in the disk holds up a graceful shutdown for seconds.
            disk.hang(at: node)
            #expect(try node.client().request("PUT", "/raw/key", body: "x").status == 503)
            node.signal(SIGINT)
            try poll(for: "the shutdown to begin") { node.log.contains("SIGINT") ? () : nil }
            node.signal(SIGINT)
            #expect(try node.waitForExit() == .signal(SIGINT))
        }
    }
}
