import Glibc
import VikPlatform
import VikWire

/// Where an installed node keeps its files.
package struct NodeLayout: Sendable {
    /// Absolute paths.
    let directory: String
    let dataDirectory: String

    /// That of the systemd service.
    package static let system = NodeLayout(directory: "/etc/vikdb", dataDirectory: "/var/lib/vikdb")

    /// Everything in one directory.
    static func contained(in directory: String) -> NodeLayout {
        let path = PosixFileSystem().canonicalPath(directory)
        return NodeLayout(directory: path, dataDirectory: path + "/data")
    }

    package var settings: String { directory + "/vikdb.conf" }
    var certificate: String { directory + "/node.pem" }
    var key: String { directory + "/node.key" }
    var authority: String { directory + "/" + SetupFiles.authority }
    var clusterSecret: String { directory + "/" + SetupFiles.clusterSecret }
    var rootToken: String { directory + "/" + SetupFiles.rootToken }
    /// Names the node and cluster whose data this is. The data can outlive the settings, as after a purge.
    var dataOwner: String { dataDirectory + "/owner" }
    var storeDirectories: [String] { [dataDirectory + "/wal", dataDirectory + "/sstables"] }

    /// Whether a settings file can hold these paths.
    var isRepresentable: Bool { !directory.contains { $0 == "\"" || $0.isNewline } }

    /// The contents of the settings file.
    ///
    /// - Parameter namesOwnAddress: whether the node could not tell which address is its own, as behind NAT.
    func settingsText(for bundle: NodeBundle, namesOwnAddress: Bool) -> String {
        // Several nodes on one machine differ only in their loopback addresses.
        let isLoopback = HostList.isLoopback(bundle.address.host)
        let api = try! HostPort(host: isLoopback ? bundle.address.host : "", port: bundle.apiPort, forListening: true)
        var lines = [
            "# Written by vikdb setup, which later changes only addresses. vikdb(1) describes all settings.",
            "# After a change, restart the node.",
            "",
            "node-id = \(bundle.nodeName)",
            JoinSetting(for: bundle).line,
            "addr = \(api)",
            "replication-port = \(bundle.address.port)",
        ]
        if namesOwnAddress || isLoopback { lines.append("advertise-replication = \(bundle.address)") }
        if let line = bundle.movesLine { lines.append(line) }
        lines += [
            "data-dir = \(Self.value(dataDirectory))",
            "",
            "cluster-secret-file = \(Self.value(clusterSecret))",
            "require-secure-peers = true",
            "tls-cert-file = \(Self.value(certificate))",
            "tls-key-file = \(Self.value(key))",
            "root-token-file = \(Self.value(rootToken))",
        ]
        return lines.map { $0 + "\n" }.joined()
    }

    private static func value(_ path: String) -> String { path.shellQuoted == path ? path : "\"\(path)\"" }
}
