import Glibc
import Testing
import VikTestSupport

/// A standalone node, without `-node-id` and `-cluster`. Killed on deinitialization.
final class SingleNode: Sendable {
    let process: NodeProcess
    private let directory = TemporaryDirectory()

    /// - Parameters:
    ///   - shell: a command that `sh` runs before it execs the node, such as `ulimit -n 640`.
    ///   - prepare: populates the node's directory, which does not exist yet.
    init(
        flags: [String] = [], after shell: String? = nil, prepare: (_ directory: String) throws -> Void = { _ in }
    ) throws {
        process = NodeProcess(
            nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/node",
            prefix: shell.map { ["/bin/sh", "-c", "\($0) && exec \"$@\"", "sh"] } ?? [], flags: flags)
        try prepare(process.directory)
        try process.start()
        try waitUntilReady()
    }

    deinit {
        process.kill()
    }

    /// Even a standalone node must elect itself before it accepts writes.
    func waitUntilReady() throws {
        let client = process.client(timeout: 2)
        _ = try poll(for: "the node's first read; its log:\n\(process.log)") {
            try process.requireRunning()
            return (try? client.request("GET", "/kv/\("none".pathKey)")).flatMap { $0.status == 404 ? true : nil }
        }
    }

    /// Writes "some value 0" under "key0", and so on up to 19.
    func fill() throws {
        let client = process.client()
        for number in 0..<20 {
            let answer = try client.request(
                "PUT", "/kv/\("key\(number)".pathKey)", body: #"{"value":"\#("some value \(number)".base64)"}"#)
            try #require(answer.status == 200, "\(answer.text)")
        }
    }

    func stop() throws {
        process.signal(SIGTERM)
        _ = try process.waitForExit()
    }
}
