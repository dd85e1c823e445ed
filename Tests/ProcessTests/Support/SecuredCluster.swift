import Glibc
import VikTestSupport

/// A running cluster whose nodes have a cluster secret and a root token, so that it can enforce tokens.
final class SecuredCluster: Sendable {
    let cluster: ClusterProcess
    let rootTokenFile: String
    private let directory = TemporaryDirectory()

    init(flags: [String] = []) throws {
        let secretFile = directory.path + "/cluster.secret"
        rootTokenFile = directory.path + "/root.token"
        for (path, prefix) in [(secretFile, ""), (rootTokenFile, "root.")] {
            TextFile.write(prefix + (try Finished(Program.vikdb, ["secret"]).output), to: path)
            chmod(path, 0o600)
        }
        let credentials = ["-cluster-secret-file", secretFile, "-root-token-file", rootTokenFile]
        cluster = ClusterProcess(flags: credentials + flags)
        try cluster.start()
    }

    var endpoints: [String] { cluster.nodes.map { "http://\($0.host):\($0.apiPort)" } }
}
