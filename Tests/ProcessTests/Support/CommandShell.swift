import VikTestSupport

/// Runs bash scripts in one directory, with `vikdb` on the path and pointed at a cluster.
final class CommandShell {
    private let directory = TemporaryDirectory()
    private let endpoints: String

    init(endpoints: [String] = []) {
        self.endpoints = endpoints.joined(separator: ",")
    }

    convenience init(_ node: SingleNode) {
        self.init(endpoints: ["127.0.0.1:\(node.process.apiPort)"])
    }

    func path(_ name: String) -> String { directory.path + "/" + name }

    @discardableResult
    func run(_ script: String) throws -> Finished {
        try Finished("/usr/bin/env", arguments(script), within: 2 * hangTimeout)
    }

    /// - Parameter name: its output goes to files of this name.
    func start(_ name: String, _ script: String) throws -> ChildProcess {
        try ChildProcess("/usr/bin/env", arguments(script), logs: path(name))
    }

    private func arguments(_ script: String) -> [String] {
        let variables =
            ["XDG_STATE_HOME=" + path("state")] + (endpoints.isEmpty ? [] : ["VIKDB_ENDPOINTS=" + endpoints])
        let command = ["/bin/bash", "-c", "PATH=\(Program.directory.shellQuoted):$PATH; " + script]
        return ["--chdir", directory.path] + variables + command
    }
}
