import Glibc
import Synchronization
import Testing
import VikTestSupport

/// A `vikdb` that a test starts, kills and restarts with the same flags and directories. Thread-safe.
final class NodeProcess: Sendable {
    let nodeName: String
    /// The IPv4 address of its API.
    let host: String
    let apiPort: Int
    let directory: String
    private let command: [String]
    private let process = Mutex<ChildProcess?>(nil)

    /// - Parameter prefix: a program and its arguments that run the node's command, such as `ip netns exec`.
    init(
        nodeName: String, host: String = "127.0.0.1", apiPort: Int, directory: String, prefix: [String] = [],
        flags: [String]
    ) {
        self.nodeName = nodeName
        self.host = host
        self.apiPort = apiPort
        self.directory = directory
        command =
            prefix + [
                Program.vikdb, "-wal-path", directory + "/wal", "-sstable-dir", directory + "/sstables",
                "-addr", "\(host):\(apiPort)",
            ] + flags
    }

    /// - Parameters:
    ///   - program: another build of `vikdb`.
    ///   - flags: for this run only.
    func start(_ program: String = Program.vikdb, adding flags: [String] = []) throws {
        mkdir(directory, 0o700)
        let command = command.map { $0 == Program.vikdb ? program : $0 } + flags
        let child = try ChildProcess(command[0], Array(command.dropFirst()), logs: directory + "/node")
        process.withLock { $0 = child }
    }

    /// Simulates a power cut with SIGKILL, and returns once the process is gone.
    func kill() {
        process.withLock { $0?.kill() }
    }

    func signal(_ number: Int32) {
        process.withLock { $0?.signal(number) }
    }

    /// Deletes the stopped node's data, as if its machine were replaced.
    func wipe() {
        for name in ["wal", "sstables"] { TemporaryDirectory.removeTree("\(directory)/\(name)") }
    }

    func waitForExit(within seconds: Double = hangTimeout) throws -> ChildProcess.Exit {
        guard let process = process.withLock({ $0 }) else {
            throw TimedOut(description: "\(nodeName) was never started")
        }
        return try process.wait(within: seconds)
    }

    /// Throws if the node has exited, so that callers stop waiting for it.
    func requireRunning() throws {
        if let exit = process.withLock({ $0?.ended }) {
            throw TimedOut(description: "\(nodeName) ended with \(exit); its log:\n\(log)")
        }
    }

    /// The id of the most recently started process.
    var processID: pid_t? { process.withLock { $0?.id } }

    /// The log output of all its runs.
    var log: String { TextFile.read(directory + "/node.err") }

    /// Waits for a log line. Logging is asynchronous, so another process may exit before this one has logged why.
    func waitForLine(_ text: String) throws {
        try poll(for: "\(nodeName) logging “\(text)”") { log.contains(text) ? () : nil }
    }

    func client(timeout: Int = Int(hangTimeout)) -> HTTPClient {
        HTTPClient(host: host, port: apiPort, timeout: timeout)
    }

    /// Nil if the API does not respond within `timeout` seconds.
    func status(timeout: Int = 8) -> AnswerBody? {
        try? client(timeout: timeout).request("GET", "/cluster/status").json()
    }

    func waitUntilServing() throws {
        _ = try poll(for: "\(nodeName) serving; its log:\n\(log)") {
            try requireRunning()
            return status()
        }
    }
}

/// Nodes that form one cluster on this machine, and the directory that they live in.
final class ClusterProcess: Sendable {
    /// The flags for a test that assumes one leader throughout. With the default timeout, a busy machine can delay
    /// heartbeats for long enough to cause an election, and one slow fdatasync can cost a leader its office or fail a
    /// transfer.
    static let stableLeaderFlags: [String] = ["-election-timeout", "1500-3000"]
    /// The longest election timeout of ``stableLeaderFlags``, in seconds.
    static let stableLeaderTimeout: Double = 3

    let nodes: [NodeProcess]
    /// The value of `-cluster`; empty for nodes made by the caller.
    let replicationAddresses: String
    private let directory: TemporaryDirectory

    /// - Parameters:
    ///   - flags: added to the flags that form the cluster.
    ///   - prefix: returns the command prefix for the node in a given directory.
    init(nodes count: Int = 3, flags: [String] = [], prefix: (_ directory: String) -> [String] = { _ in [] }) {
        directory = TemporaryDirectory()
        let root = directory.path
        let ports = (0..<count).map { _ in (api: Ports.take(), replication: Ports.take()) }
        let cluster = ports.map { "127.0.0.1:\($0.replication)" }.joined(separator: ",")
        replicationAddresses = cluster
        nodes = ports.enumerated().map { index, port in
            NodeProcess(
                nodeName: "node\(index + 1)", apiPort: port.api, directory: root + "/node\(index + 1)",
                prefix: prefix(root + "/node\(index + 1)"),
                flags: [
                    "-node-id", "node\(index + 1)", "-cluster", cluster, "-replication-port", "\(port.replication)",
                ] + flags)
        }
    }

    /// Nodes made by the caller, which live in `directory`.
    init(_ nodes: [NodeProcess], in directory: TemporaryDirectory) {
        replicationAddresses = ""
        self.nodes = nodes
        self.directory = directory
    }

    deinit {
        for node in nodes { node.kill() }
    }

    /// Returns once every node is ready, so all logs contain the membership and the leader accepts changes.
    func start() throws {
        for node in nodes { try node.start() }
        _ = try waitForLeader()
        for node in nodes { try node.waitUntilReady() }
    }

    /// Waits until one of the nodes reports that it is the leader.
    func waitForLeader(among some: [NodeProcess]? = nil, within seconds: Double = hangTimeout) throws -> NodeProcess {
        let candidates = some ?? nodes
        do {
            return try poll(within: seconds, for: "a leader") {
                // A frozen node must not hold up the search for long.
                candidates.first { $0.status(timeout: 2)?.isLeader == true }
            }
        } catch {
            let logs = candidates.map { "\($0.nodeName):\n\($0.log)" }.joined(separator: "\n")
            throw TimedOut(description: "\(error)\n\(logs)")
        }
    }

    /// Sends a PUT to the leader, and retries it while elections get in the way. It may be applied more than once.
    func putAtLeader(_ target: String, body: String, among some: [NodeProcess]? = nil) throws {
        var last = "no response"
        try poll(for: "PUT \(target): \(last)") { () throws -> Void? in
            let leader = try waitForLeader(among: some)
            guard let response = try? leader.client().request("PUT", target, body: body) else { return nil }
            last = response.text
            if response.status == 307 || response.status == 503 { return nil }
            try #require(response.status == 200, "\(response.text)")
            return ()
        }
    }

    func node(atPort port: Int) -> NodeProcess? {
        nodes.first { $0.apiPort == port }
    }
}
