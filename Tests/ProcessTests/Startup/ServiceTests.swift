import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Integration with service managers and configuration files.
    @Suite struct ServiceTests {
        private static func node(
            in directory: TemporaryDirectory, flags: [String] = [], environment: [String] = []
        ) -> NodeProcess {
            NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/node",
                prefix: ["/usr/bin/env"] + environment, flags: flags)
        }

        /// The command line overrides the environment, which overrides the file.
        @Test func flagsOverrideTheEnvironmentWhichOverridesTheFile() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let file = directory.path + "/vikdb.conf"
            try """
            # limits
            max-value-bytes = 10
              max-key-bytes = 10

            forward-writes = true
            max-range-limit = 10
            """.write(toFile: file, atomically: true, encoding: .utf8)
            let node = Self.node(
                in: directory, flags: ["-config", file, "-max-range-limit", "12"],
                environment: ["VIKDB_FLAG_MAX_KEY_BYTES=11", "VIKDB_FLAG_MAX_RANGE_LIMIT=11"])
            defer { node.kill() }
            try node.start()
            try node.waitUntilReady()
            let client = node.client()
            for (path, limit) in [("/raw/a", "10"), ("/raw/abcdefghijkl", "11")] {
                let answer = try client.request("PUT", path, body: String(repeating: "x", count: 11))
                #expect(answer.status == 413 && answer.text.contains("the limit is \(limit)"), "\(answer.text)")
            }
            #expect(try client.request("GET", "/kv/range?limit=13").text.contains("12"))
        }

        @Test(arguments: [
            ("addr = :1\nadr = :2", "vikdb.conf:2: there is no flag -adr"),
            ("addr", "vikdb.conf:1: expected name = value"),
            ("\nmax-key-bytes = many", "vikdb.conf:2: "), ("forward-writes = yes", "true or false"),
            ("config = other", "vikdb.conf:1: "),
        ])
        func configFileMistakesAreUsageErrors(text: String, mention: String) throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let file = directory.path + "/vikdb.conf"
            try text.write(toFile: file, atomically: true, encoding: .utf8)
            let run = try Finished(Program.vikdb, ["-config", file])
            #expect(run.exit == .code(64) && run.errors.contains(mention), "\(run.errors)")
        }

        /// A `Type=notify` unit is ready once the node serves, and the node feeds the watchdog while its loop runs.
        @Test func nodeNotifiesSystemdOfReadinessLivenessAndShutdown() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let manager = try NotifySocket(directory.path + "/notify")
            let node = Self.node(
                in: directory, environment: ["NOTIFY_SOCKET=\(manager.path)", "WATCHDOG_USEC=400000"])
            defer { node.kill() }
            try node.start()
            let start = manager.messages(until: "READY=1")
            #expect(start.last == "READY=1" && start.contains { $0.hasPrefix("STATUS=") }, "\(start)")
            #expect(node.readiness()?.status == 200)
            #expect(manager.messages(until: "WATCHDOG=1").last == "WATCHDOG=1")
            node.signal(SIGTERM)
            #expect(manager.messages(until: "STOPPING=1\nSTATUS=stopping").last?.hasPrefix("STOPPING=1") == true)
            #expect(try node.waitForExit() == .code(0))
        }

        /// The service manager's queue may be full during boot.
        @Test func readinessNotificationIsRetriedIfSystemdsQueueIsFull() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let manager = try NotifySocket(directory.path + "/notify")
            let count = manager.fill()
            let node = Self.node(in: directory, environment: ["NOTIFY_SOCKET=\(manager.path)"])
            defer { node.kill() }
            try node.start()
            try node.waitUntilReady()
            // Give the node time for its first notification attempt.
            usleep(500_000)
            let messages = manager.messages(until: "READY=1").dropFirst(count)
            #expect(messages.last == "READY=1", "\(messages)")
        }

        /// The first process of a container inherits orphans, and signals have no default action for it.
        @Test(.needs(.namespaces))
        func nodeAsPID1ReapsOrphansAndExitsOnASecondSignal() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/node",
                prefix: [
                    "/usr/bin/env", "unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c",
                    "sleep 0.1 & exec \"$@\"", "sh",
                ], flags: [])
            defer { node.kill() }
            try node.start()
            try node.waitUntilReady()
            let starter = try #require(node.processID)
            let first = try #require(Self.children(of: starter).first)
            try poll(for: "the end of all orphans") { Self.children(of: first).isEmpty ? () : nil }

            let client = TestClient(port: node.apiPort)
            client.send("PUT /raw/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n")
            #expect(try node.client().request("GET", "/livez").status == 200)
            kill(first, SIGTERM)
            try node.waitForLine("stopping")
            kill(first, SIGTERM)
            #expect(try node.waitForExit() == .code(128 + SIGTERM), "it waits for the request")
            extendLifetime(client)
        }

        /// Includes zombies that have not been reaped yet.
        private static func children(of parent: pid_t) -> [pid_t] {
            let processes = (try? FileManager.default.contentsOfDirectory(atPath: "/proc"))?.compactMap { pid_t($0) }
            return (processes ?? []).filter { process in
                // The state and the parent follow the name, which may contain spaces.
                let fields = TextFile.read("/proc/\(process)/stat").split(separator: ")").last?.split(separator: " ")
                return fields?.dropFirst().first == "\(parent)"
            }
        }

        /// Setting the clock back would extend a wall-clock wait by the same amount.
        @Test func changedFilesAreReloadedEvenIfTheClockIsSetBack() throws {
            let system = try OddSystem()
            defer { extendLifetime(system) }
            let secret = system.directory.path + "/secret"
            func makeSecret() throws {
                TextFile.write(try Finished(Program.vikdb, ["secret"]).output, to: secret)
            }
            try makeSecret()
            let port = Ports.take()
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: system.directory.path + "/node",
                prefix: system.prefix("VIK_CLOCK_SET_BACK=1"),
                flags: [
                    "-node-id", "node", "-cluster", "127.0.0.1:\(port)", "-replication-port", "\(port)",
                    "-cluster-secret-file", secret,
                ])
            defer { node.kill() }
            try node.start()
            try node.waitUntilServing()
            try makeSecret()
            try poll(for: "the new secret; the log:\n\(node.log)") {
                node.log.contains("reloaded a file") ? () : nil
            }
        }

        /// A request delayed by the disk is logged with the client's trace.
        @Test func slowRequestIsLoggedAsJSONWithItsTrace() throws {
            let disk = try SlowDisk()
            let variables = disk.prefix(delayMilliseconds: 20).dropFirst().map { "'\($0)'" }.joined(separator: " ")
            let node = try SingleNode(
                flags: ["-slow-request", "10", "-log-format", "json"], after: "export \(variables)")
            defer { extendLifetime((node, disk)) }
            let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
            _ = try node.process.client().request("PUT", "/raw/a", body: "x", headers: ["traceparent: \(trace)"])
            try poll(for: "the slow request's line; the log:\n\(node.process.log)") {
                node.process.log.contains(trace) ? () : nil
            }
            let objects = node.process.log.split(separator: "\n").map {
                (try? JSONSerialization.jsonObject(with: Data($0.utf8))) as? [String: Any]
            }
            #expect(!objects.contains { $0?["message"] == nil || $0?["time"] == nil || $0?["level"] == nil })
            let slow = try #require(objects.compactMap(\.self).first { $0["traceparent"] as? String == trace })
            #expect(slow["route"] as? String == "/raw/:key" && slow["log_ms"] != nil, "\(slow)")
        }
    }
}

/// Stands in for systemd.
private final class NotifySocket {
    let path: String
    private let descriptor: Int32

    init(_ path: String) throws {
        self.path = path
        descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: Array(path.utf8)) }
        let code = withUnsafePointer(to: address) { address in
            address.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        var limit = timeval(tv_sec: 20, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
        try #require(code == 0)
    }

    deinit {
        close(descriptor)
    }

    /// Sends itself messages until the queue is full, and returns their count.
    func fill() -> Int {
        var count = 0
        var address = sockaddr_un()
        var length = socklen_t(MemoryLayout<sockaddr_un>.size)
        let sender = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        defer { close(sender) }
        withUnsafeMutablePointer(to: &address) { address in
            address.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
                getsockname(descriptor, address, &length)
                while sendto(sender, "x", 1, Int32(MSG_DONTWAIT), address, length) == 1 { count += 1 }
            }
        }
        return count
    }

    /// Returns the messages received until `last` arrives or the socket times out.
    func messages(until last: String) -> [String] {
        var messages: [String] = []
        while messages.last != last {
            var buffer = [UInt8](repeating: 0, count: 4_096)
            let count = recv(descriptor, &buffer, buffer.count, 0)
            // A stall interrupts a call that has a timeout, even without a signal.
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { return messages }
            messages.append(String(decoding: buffer[..<count], as: UTF8.self))
        }
        return messages
    }
}
