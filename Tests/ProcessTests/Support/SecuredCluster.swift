import Glibc
import VikTestSupport

/// A running cluster whose nodes have a cluster secret and a root token, so that it can enforce tokens. It gets the
/// root token only after its founding, and so starts open.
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
        let credentials = ["-cluster-secret-file", secretFile, "-root-token-file", rootTokenFile]
        cluster = ClusterProcess(flags: credentials + flags)
        try cluster.start()
        for node in cluster.nodes { try node.waitForLine("API listening") }
        try write(secretAfter: "root.", to: rootTokenFile)
        for node in cluster.nodes {
            node.signal(SIGHUP)
            try node.waitForLine("reloaded a file")
        }
    }

    var endpoints: [String] { cluster.nodes.map { "http://\($0.host):\($0.apiPort)" } }
}
