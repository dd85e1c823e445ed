import Glibc
import Testing
import VikTestSupport

/// A running cluster whose nodes have a cluster secret and a root token, so that it can enforce tokens. It starts
/// with the mode `off`.
final class SecuredCluster: Sendable {
    let cluster: ClusterProcess
    let rootTokenFile: String
    private let directory = TemporaryDirectory()

    init(flags: [String] = []) throws {
        let secretFile = directory.path + "/cluster.secret"
        rootTokenFile = directory.path + "/root.token"
        func write(secretAfter prefix: String, to path: String) throws {
            TextFile.write(prefix + (try Finished(Program.vikdb, ["secret"]).output), to: path + ".new")
            chmod(path + ".new", 0o600)
            rename(path + ".new", path)
        }
        try write(secretAfter: "", to: secretFile)
        try write(secretAfter: "root.", to: rootTokenFile)
        let credentials = ["-cluster-secret-file", secretFile, "-root-token-file", rootTokenFile]
        cluster = ClusterProcess(flags: credentials + flags)
        for node in cluster.nodes { try node.start() }
        let connection = ["-endpoints", endpoints.joined(separator: ","), "-token-file", rootTokenFile]
        let opening = try Finished(Program.vikdb, ["token", "mode", "off", "-timeout", "1m"] + connection)
        try #require(opening.exit == .code(0), "\(opening.errors)")
        for endpoint in endpoints {
            try poll(for: "the mode off at \(endpoint)") {
                try Finished(Program.vikdb, ["scan", "-count", "-endpoints", endpoint]).exit == .code(0) ? () : nil
            }
        }
        for node in cluster.nodes { try node.waitUntilReady() }
    }

    var endpoints: [String] { cluster.nodes.map { "http://\($0.host):\($0.apiPort)" } }
}
