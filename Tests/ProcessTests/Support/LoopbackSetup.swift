import Testing
import VikTestSupport

/// A directory `prod` from `vikdb setup create`, for nodes on this machine's loopback addresses.
final class LoopbackSetup {
    let shell = CommandShell()
    let apiPort = Ports.take()
    let replicationPort = Ports.take()
    private(set) var nodes: [String: ChildProcess] = [:]

    init(hosts: String = "127.0.0.1 127.0.0.2 127.0.0.3") throws {
        try succeed("vikdb setup create prod \(hosts) -api-port \(apiPort) -replication-port \(replicationPort)")
    }

    deinit {
        for node in nodes.values { node.kill() }
    }

    @discardableResult
    func succeed(_ script: String, sourceLocation: SourceLocation = #_sourceLocation) throws -> Finished {
        let run = try shell.run("set -e; " + script)
        try #require(run.exit == .code(0), "\(script): \(run.errors)", sourceLocation: sourceLocation)
        return run
    }

    /// Installs the node's bundle into a directory with its name, and starts it.
    func start(_ names: String...) throws {
        for name in names {
            try succeed("vikdb setup install prod/\(name).bundle -into \(name)")
            nodes[name] = try shell.start(name, "exec vikdb -config \(name)/vikdb.conf")
        }
    }

    func kill(_ name: String) { nodes.removeValue(forKey: name)?.kill() }

    @discardableResult
    func finish() throws -> Finished { try succeed("vikdb setup finish prod -timeout 100s") }

    /// Runs a command as the cluster's admin, and returns its output.
    @discardableResult
    func administer(_ command: String) throws -> String {
        try succeed(". prod/admin.env; vikdb \(command) -timeout 60s").output
    }

    /// The names and contents of all files in a directory.
    func fingerprint(of directory: String) throws -> String {
        try succeed("find \(directory) -type f -exec sha256sum {} + 2>&1 | sort; ls -d \(directory) 2>&1 || true")
            .output
    }
}
