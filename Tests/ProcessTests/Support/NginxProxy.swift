import Glibc
import Testing
import VikTestSupport

/// nginx in front of a cluster, configured by deploy/proxies/nginx.conf. Thread-safe.
final class NginxProxy: Sendable {
    let port: Int
    private let directory = TemporaryDirectory()
    private let process: ChildProcess

    /// Returns once a node responds through the proxy.
    init(before cluster: ClusterProcess) throws {
        var rules = Self.documentedRules
        for (place, node) in cluster.nodes.enumerated() {
            rules = rules.replacing("10.0.0.\(place + 1):8080", with: "127.0.0.1:\(node.apiPort)")
        }
        port = Ports.take()
        let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map { "\($0)_temp_path \($0);" }
        TextFile.write(
            """
            # Its workers need the directory of the test.
            user root;
            pid nginx.pid;
            daemon off;
            events {}
            http {
                access_log off;
                \(folders.joined(separator: " "))
            \(rules.replacing("listen 80;", with: "listen 127.0.0.1:\(port);"))
            }
            """, to: directory.path + "/nginx.conf")
        process = try ChildProcess(
            "/usr/bin/env", ["nginx", "-p", directory.path, "-e", "error.log", "-c", "nginx.conf"],
            logs: directory.path + "/nginx")
        try poll(for: "nginx; \(process.errors)") {
            (try? client().request("GET", "/readyz"))?.status == 200 ? () : nil
        }
    }

    deinit {
        // nginx stops its workers only in an orderly shutdown.
        process.signal(SIGTERM)
        _ = try? process.wait()
    }

    static let documentedRules: String = TextFile.read(Repository.root + "/deploy/proxies/nginx.conf")

    func client() -> HTTPClient { HTTPClient(port: port) }

    var log: String { TextFile.read(directory.path + "/error.log") }
}
