import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// A node on a small, dedicated file system in a private mount namespace.
    @Suite(.needs(.namespaces)) struct FullDiskTests {
        private static func node(mounting options: String, in directory: TemporaryDirectory) throws -> NodeProcess {
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/node",
                prefix: [
                    "/usr/bin/env", "unshare", "--mount", "--propagation", "private", "/bin/sh", "-c",
                    "mount \(options) none \"$0\" && exec \"$@\"", directory.path + "/node",
                ],
                flags: ["-memtable-max-size", "1048576", "-log-segment-size", "1048576"])
            try node.start()
            return node
        }

        private static func put(_ client: HTTPClient, _ key: String) throws -> Int {
            try client.request("PUT", "/kv/\(key.pathKey)", body: #"{"value":"\#("v".base64)"}"#).status
        }

        @Test func fileSystemWithoutASizeIsNeverFull() throws {
            let directory = TemporaryDirectory()
            let node = try Self.node(mounting: "-t ramfs", in: directory)
            defer { node.kill() }
            try node.waitUntilReady()
            let client = node.client()
            try #require(try Self.put(client, "first") == 200)
            // A flush needs space, too.
            #expect(try client.request("POST", "/maintenance/merge").status < 300)
            try poll(for: "a flush; its log:\n\(node.log)") {
                try client.request("GET", "/metrics").text.contains("\nvikdb_flushes_total 1\n") ? () : nil
            }
            #expect(try Self.put(client, "second") == 200)
            #expect(!node.log.contains("the disk is full"))
        }

        /// Inodes run out, are freed and run out again. The node reports it, names the file and recovers.
        @Test func nodeReportsAndRecoversFromRunningOutOfInodes() throws {
            let directory = TemporaryDirectory()
            let node = try Self.node(mounting: "-t tmpfs -o size=200m,nr_inodes=80", in: directory)
            defer { node.kill() }
            let client = node.client()
            _ = try poll(for: "the first write; its log:\n\(node.log)") {
                try node.requireRunning()
                return (try? Self.put(client, "first")) == 200 ? true : nil
            }
            let root = "/proc/\(try #require(node.processID))/root\(directory.path)/node/"
            for round in 1...2 {
                var made = 0
                while true {
                    let descriptor = open(root + "file\(made)", O_CREAT | O_WRONLY, 0o600)
                    guard descriptor >= 0 else { break }
                    close(descriptor)
                    made += 1
                }
                #expect(made > 20 && errno == ENOSPC)
                _ = try poll(for: "507") { try Self.put(client, "full") == 507 ? true : nil }
                // The node tries to free space, starting with a flush, once every ten seconds.
                let ready = try poll(for: "the file in /readyz; its log:\n\(node.log)") {
                    let ready = try client.request("GET", "/readyz")
                    return ready.status == 503 && (round == 2 || ready.text.contains("no room for")) ? ready : nil
                }
                #expect(ready.text.contains("failed disk: the disk is full"), "\(ready.text)")
                for number in 0..<made { unlink(root + "file\(number)") }
                _ = try poll(for: "writes again; its log:\n\(node.log)") {
                    try Self.put(client, "round\(round)") == 200 ? true : nil
                }
                _ = try poll(for: "a node that is ready; its log:\n\(node.log)") {
                    try client.request("GET", "/readyz").status == 200 ? true : nil
                }
            }
            #expect(node.log.contains("the disk is full: writes are refused") && node.log.contains(".sst"))
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(0))
        }
    }
}
