import FoundationEssentials
import Glibc
import VikNetwork
import VikPlatform
import VikWire

/// The private directory in which an operator keeps a cluster's CA, secrets, inventory and bundles. It is locked while
/// this object lives.
final class SetupDirectory {
    /// As the operator wrote it, for messages and for commands to copy.
    let name: String
    private let absolutePath: String
    private let lock: Int32

    static let inventoryFile: String = "inventory.json"
    private static let authorityKeyFile: String = "ca.key"
    /// Marks a directory whose creation may be repeated. A CA without an inventory may otherwise be in use.
    private static let creationMarker: String = ".creating"
    static let adminTokenFile: String = "admin.token"
    /// During a rotation, some nodes accept only this one.
    private static let formerRootTokenFile: String = "former-root.token"
    private static let formerSecretsFile: String = "former-cluster.secret"
    static let environmentFile: String = "admin.env"
    /// Clients on a node's own machine use these, whatever its other addresses are.
    private static let localHosts: [String] = ["localhost", "127.0.0.1", "::1"]

    /// Opens the directory of an existing cluster.
    init(_ name: String) throws(CommandFailure) {
        lock = open(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        self.name = name.count > 1 && name.hasSuffix("/") ? String(name.dropLast()) : name
        let code = errno
        absolutePath = PosixFileSystem().canonicalPath(name)
        guard lock >= 0 else {
            throw CommandFailure("\(name): \(errorText(code)); expected the directory of vikdb setup create")
        }
        // Some file systems have no locks, which is no reason to stop.
        if flock(lock, LOCK_EX | LOCK_NB) != 0, errno == EWOULDBLOCK {
            throw CommandFailure("another vikdb setup is using \(name); wait for it, or interrupt it")
        }
    }

    deinit {
        if lock >= 0 { close(lock) }
    }

    /// Fills a new or empty directory with a new CA, cluster secret and root token.
    static func create(_ name: String) throws(CommandFailure) -> SetupDirectory {
        try SetupFiles.createDirectory(name, mode: 0o700)
        let directory = try SetupDirectory(name)
        let files = try SetupFiles.list(name)
        if files.contains(inventoryFile) {
            throw CommandFailure(
                "\(name) holds a cluster already. To add a machine, use vikdb setup add; for a new cluster, "
                    + "name another directory")
        }
        guard files.isEmpty || files.contains(where: { $0.hasPrefix(creationMarker) }) else {
            throw CommandFailure("\(name) is not empty: name a new directory")
        }
        try directory.write([], to: creationMarker)
        for file in files where file.wholeMatch(of: /node\d+\.bundle(\.tmp)?/) != nil { unlink(directory.path(file)) }
        guard chmod(name, 0o700) == 0 else { throw CommandFailure("\(name): \(errorText(errno))") }
        let authority = CertificateAuthority()
        try directory.write(authority.files.key, to: authorityKeyFile)
        try SetupFiles.write(authority.files.certificate, to: directory.path(SetupFiles.authority), mode: 0o644)
        try directory.replaceClusterSecret()
        try directory.write(line: "root." + ClusterSecret.randomLine(), to: SetupFiles.rootToken)
        return directory
    }

    func path(_ file: String) -> String { name + "/" + file }
    func bundlePath(of node: Inventory.Node) -> String { path(node.name + ".bundle") }

    // MARK: Inventory

    func inventory() throws(CommandFailure) -> Inventory {
        struct Header: Decodable {
            let version: Int
        }
        let path = path(Self.inventoryFile)
        guard let file = try SetupFiles.read(path) else {
            throw CommandFailure("\(name) has no \(Self.inventoryFile); expected the directory of vikdb setup create")
        }
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        let data = Data(file)
        if let header = try? decoder.decode(Header.self, from: data), header.version != Inventory.currentVersion {
            throw CommandFailure("\(path) has version \(header.version), which needs a newer vikdb")
        }
        var inventory: Inventory
        do {
            inventory = try decoder.decode(Inventory.self, from: data)
        } catch {
            throw CommandFailure("\(path): \(Self.explanation(of: error))")
        }
        if let problem = inventory.problem { throw CommandFailure("\(path): \(problem)") }
        inventory.noteFormerMachines()
        return inventory
    }

    private static func explanation(of error: any Error) -> String {
        switch error as? DecodingError {
        case .keyNotFound(let key, _): return "the field \(key.stringValue) is missing"
        case .typeMismatch(_, let context), .valueNotFound(_, let context), .dataCorrupted(let context):
            guard let field = context.codingPath.last else { return "it is not valid JSON" }
            return "the field \(field.stringValue) has an invalid value"
        default: return "it is not valid JSON"
        }
    }

    func save(_ inventory: Inventory) throws(CommandFailure) {
        let encoder = JSONEncoder()
        encoder.keyEncodingStrategy = .convertToSnakeCase
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
        let text = String(decoding: try! encoder.encode(inventory), as: UTF8.self)
        try write(line: text, to: Self.inventoryFile)
        unlink(path(Self.creationMarker))
    }

    // MARK: Bundles

    /// Writes a bundle with a new certificate for each of `nodes`.
    ///
    /// - Returns: when the certificates expire, in seconds since 1970.
    @discardableResult
    func writeBundles(for nodes: [Inventory.Node], of inventory: Inventory, validDays: Int) throws(CommandFailure)
        -> Int
    {
        let authority = try authority()
        let credentials: SharedCredentials = try credentials(for: inventory)
        for node in nodes {
            let hosts = node.hosts + Self.localHosts.filter { !node.hosts.contains($0) }
            let files = authority.chained(authority.sign(names: hosts, validDays: validDays))
            let (start, peers) = try Self.firstStart(of: node, in: inventory)
            var bundle = NodeBundle(
                nodeName: node.name, address: try! HostPort.parse(node.replicationAddress), apiPort: node.apiPort,
                start: start, peers: peers, isSecured: inventory.isSecured,
                certificate: CertificateList(pem: files.certificate)!, key: files.key,
                authority: CertificateList(pem: authority.files.certificate)!, credentials: credentials)
            bundle.moves = inventory.moves(for: node)
            try SetupFiles.write(bundle.text, to: bundlePath(of: node))
        }
        return authority.end(afterDays: validDays)
    }

    /// Gives the bundles the current members and secrets, and keeps their certificates. Otherwise, on reinstalled
    /// machines, the founders' bundles would start an empty cluster that clients trust, or bring back a leaked token.
    func updateBundles(for inventory: Inventory) throws(CommandFailure) {
        let credentials: SharedCredentials = try credentials(for: inventory)
        for node in inventory.current {
            // A missing or damaged bundle cannot be installed, and `renew` replaces it.
            guard let file = try SetupFiles.read(bundlePath(of: node)) else { continue }
            guard var bundle = try? NodeBundle(parsing: file) else { continue }
            let (start, peers) = try Self.firstStart(of: node, in: inventory)
            bundle.start = start
            bundle.peers = peers
            bundle.moves = inventory.moves(for: node)
            bundle.isSecured = inventory.isSecured
            bundle.credentials = credentials
            if bundle.text != file { try SetupFiles.write(bundle.text, to: bundlePath(of: node)) }
        }
    }

    func bundle(of node: Inventory.Node) throws(CommandFailure) -> [UInt8] {
        guard let file = try SetupFiles.read(bundlePath(of: node)), (try? NodeBundle(parsing: file)) != nil else {
            throw CommandFailure(
                "\(bundlePath(of: node)) is missing or damaged: run vikdb setup renew \(name.shellQuoted)")
        }
        return file
    }

    private static func firstStart(of node: Inventory.Node, in inventory: Inventory) throws(CommandFailure)
        -> (start: NodeBundle.Start, peers: [HostPort])
    {
        // A node that joins can never found a second cluster, even if its bundle is installed on an empty disk.
        let others = inventory.current.filter { $0.state == .member && !$0.collides(with: node) }
        let founders = node.state == .founder ? inventory.nodes : [node]
        if others.isEmpty, node.state == .planned {
            throw CommandFailure("there is no other member from which \(node.name) could get the data")
        }
        let peers = others.isEmpty ? founders : others
        return (others.isEmpty ? .cluster : .join, peers.map { try! HostPort.parse($0.replicationAddress) })
    }

    private func authority() throws(CommandFailure) -> CertificateAuthority {
        let certificate = try required(SetupFiles.authority)
        let key = try required(Self.authorityKeyFile)
        guard let authority = CertificateAuthority(.init(certificate: certificate, key: key)) else {
            throw CommandFailure("\(path(Self.authorityKeyFile)) is not the key of \(path(SetupFiles.authority))")
        }
        let validity = authority.validity
        guard validity.contains(time(nil)) else {
            throw CommandFailure(
                "\(path(SetupFiles.authority)) is valid from \(CertificateValidity.date(validity.lowerBound)) "
                    + "to \(CertificateValidity.date(validity.upperBound)). Check this machine's clock, or "
                    + "run: \(renewAuthorityCommand)")
        }
        return authority
    }

    var renewAuthorityCommand: String { "vikdb certs -dir \(name.shellQuoted) -renew-authority" }

    // MARK: Secrets

    func credentials(for inventory: Inventory) throws(CommandFailure) -> SharedCredentials {
        var credentials = SharedCredentials(
            clusterSecret: try clusterSecret(), rootToken: Array((try rootToken().map { $0 + "\n" } ?? "").utf8),
            predecessors: inventory.predecessors ?? [], stage: .replace)
        if let rotation = inventory.rotation {
            // A secret that was written by hand meanwhile is known to no node yet.
            credentials.stage =
                rotation.secret == credentials.fingerprints.clusterSecrets.first ? rotation.stage : .accept
            credentials.formerSecrets = try SetupFiles.read(path(Self.formerSecretsFile)) ?? []
        }
        return credentials
    }

    /// - Parameter former: the secrets with which a node can join until the others have the new one.
    func replaceClusterSecret(after former: [UInt8]? = nil) throws(CommandFailure) {
        if let former { try write(former, to: Self.formerSecretsFile) }
        try write(line: ClusterSecret.randomLine(), to: SetupFiles.clusterSecret)
    }

    func replaceRootToken() throws(CommandFailure) {
        if let former = try rootToken() { try write(line: former, to: Self.formerRootTokenFile) }
        try write(line: "root." + ClusterSecret.randomLine(), to: SetupFiles.rootToken)
    }

    func formerRootToken() throws(CommandFailure) -> String? {
        try SetupFiles.rootToken(at: path(Self.formerRootTokenFile))
    }

    func forgetFormerCredentials() {
        for file in [Self.formerRootTokenFile, Self.formerSecretsFile] { unlink(path(file)) }
    }

    private func clusterSecret() throws(CommandFailure) -> [UInt8] {
        let file = try required(SetupFiles.clusterSecret)
        do throws(SecretError) {
            _ = try ClusterSecret.parse(file)
        } catch {
            throw CommandFailure("\(path(SetupFiles.clusterSecret)): \(error)")
        }
        return file
    }

    // MARK: Tokens

    /// Nil if the operator has withdrawn it.
    func rootToken() throws(CommandFailure) -> String? { try SetupFiles.rootToken(at: path(SetupFiles.rootToken)) }

    /// Nil until `finish` has chosen one.
    func adminToken() throws(CommandFailure) -> String? {
        guard let file = try SetupFiles.read(path(Self.adminTokenFile)) else { return nil }
        do throws(PrivateFile.Failure) {
            return try TokenFile.text(in: file)
        } catch {
            throw CommandFailure("\(path(Self.adminTokenFile)): \(error)")
        }
    }

    /// Writes the variables with which commands reach the cluster as its admin.
    func writeEnvironment(for inventory: Inventory) throws(CommandFailure) {
        let endpoints = inventory.members.map(\.endpoint).joined(separator: ",")
        let text = """
            # Written by vikdb setup finish. Run that again after moving this directory.
            export VIKDB_ENDPOINTS=\(endpoints.shellQuoted)
            export VIKDB_TLS_CA_FILE=\((absolutePath + "/" + SetupFiles.authority).shellQuoted)
            export VIKDB_TOKEN_FILE=\((absolutePath + "/" + Self.adminTokenFile).shellQuoted)
            """
        try write(line: text, to: Self.environmentFile)
    }

    // MARK: Files

    private func required(_ file: String) throws(CommandFailure) -> [UInt8] {
        guard let contents = try SetupFiles.read(path(file)) else { throw CommandFailure("\(path(file)) is missing") }
        return contents
    }

    func write(line: String, to file: String) throws(CommandFailure) {
        try write(Array((line + "\n").utf8), to: file)
    }

    private func write(_ bytes: [UInt8], to file: String) throws(CommandFailure) {
        try SetupFiles.write(bytes, to: path(file))
    }
}
