import Glibc
import NIOCore
import VikCommandLine
import VikNetwork
import VikPlatform
import VikStorage
import VikTransport
import VikWire

/// The installation of a bundle on this machine. The initializer makes every check and changes nothing; ``perform()``
/// then writes the files.
struct NodeInstallation {
    enum Kind {
        case new
        /// The node is installed already, and gets a newer certificate.
        case renewal
        case unchanged
    }

    private struct File {
        let path: String
        let contents: [UInt8]
        let isSecret: Bool
    }

    private(set) var kind: Kind = .new
    /// Whether the node has been installed here, but has never run. An unmounted disk lacks the owner's file too.
    let hasNeverRun: Bool
    /// The line that replaces an installed node's `cluster` or `join`.
    private(set) var refreshedJoin: JoinSetting?
    /// Nil unless the bundle changes an installed node's addresses.
    private(set) var movedSettings: MovedSettings?
    /// What becomes of an installed node's cluster secret and root token.
    private(set) var credentialChange = SharedCredentials.Change()
    /// Whether the node gets the right to found its cluster.
    private(set) var founds: Bool = false
    private let hasStore: Bool
    private let bundle: NodeBundle
    private let layout: NodeLayout
    /// The service's user; nil if the files are for the current user.
    private let account: ServiceAccount?
    /// In the order in which to write them.
    private var files: [File] = []

    /// What the package's vikdb.conf sets.
    private static let packagedSettings: [String: String] = [
        "wal-path": "/var/lib/vikdb/wal", "sstable-dir": "/var/lib/vikdb/sstables", "addr": "127.0.0.1:8080",
        "require-secure-peers": "true",
    ]

    init(
        _ bundle: NodeBundle, into layout: NodeLayout, for account: ServiceAccount?, isBehindNAT: Bool, mustFound: Bool
    )
        throws(CommandFailure)
    {
        self.bundle = bundle
        self.layout = layout
        self.account = account
        var storeFiles: [String] = []
        for directory in layout.storeDirectories { storeFiles += try SetupFiles.list(directory) }
        hasStore = !storeFiles.isEmpty
        hasNeverRun = storeFiles.isEmpty && access(layout.dataOwner, F_OK) == 0
        try checkDates()
        guard !mustFound || bundle.start == .cluster else {
            throw CommandFailure(
                "-found: the cluster of this bundle has run already. If its data is lost, see "
                    + "docs/disaster-recovery.md")
        }
        if let settings = try customSettings() {
            files = try renewedFiles(settings)
            kind = files.isEmpty ? .unchanged : .renewal
            try planCredentialChange(settings)
            founds = mustFound
            if founds { files.append(foundersFile) }
            if bundle.isSecured { refreshedJoin = JoinSetting(for: bundle, refreshing: settings) }
            movedSettings = MovedSettings(for: bundle, changing: settings)
        } else {
            founds = mustFound || (bundle.start == .cluster && !bundle.isSecured)
            files = try newFiles(isBehindNAT: isBehindNAT)
        }
    }

    func perform() throws(CommandFailure) {
        if kind == .new || founds {
            try SetupFiles.createDirectory(layout.directory, mode: account == nil ? 0o700 : 0o755)
            let isNew = try SetupFiles.createDirectory(layout.dataDirectory, mode: account == nil ? 0o700 : 0o750)
            if isNew, let account, chown(layout.dataDirectory, account.user, account.group) != 0 {
                throw CommandFailure("\(layout.dataDirectory): \(errorText(errno))")
            }
        }
        let secretMode: mode_t = account == nil ? 0o600 : 0o640
        for file in files {
            try SetupFiles.write(
                file.contents, to: file.path, mode: file.isSecret ? secretMode : 0o644,
                group: file.isSecret ? account?.group : nil)
        }
        if let refreshedJoin { try SetupFiles.edit(layout.settings, refreshedJoin.applied) }
        if let movedSettings { try SetupFiles.edit(layout.settings, movedSettings.applied) }
    }

    private var foundersFile: File {
        let path = FoundersFile(in: layout.dataDirectory, fileSystem: PosixFileSystem()).path
        return File(path: path, contents: FoundersFile.contents(listing: bundle.peers), isSecret: false)
    }

    private func checkDates() throws(CommandFailure) {
        let validity = bundle.certificate.validity
        let now = time(nil)
        guard !validity.contains(now) else { return }
        throw CommandFailure(
            "the bundle's certificate is valid from \(CertificateValidity.date(validity.lowerBound)) to "
                + "\(CertificateValidity.date(validity.upperBound)), but this machine's clock says "
                + "\(CertificateValidity.date(now)). Correct the clock, or get a new bundle from vikdb setup renew")
    }

    /// Nil if there is no settings file, or it sets only what the package does.
    private func customSettings() throws(CommandFailure) -> SettingsFile? {
        guard let contents = try SetupFiles.read(layout.settings) else { return nil }
        do throws(Misuse) {
            let settings = try SettingsFile(contents: contents)
            let isPackaged = settings.values.allSatisfy { Self.packagedSettings[$0.key] == $0.value }
            return isPackaged ? nil : settings
        } catch {
            throw CommandFailure("\(layout.settings): \(error.sentence)")
        }
    }

    // MARK: A new node

    private func newFiles(isBehindNAT: Bool) throws(CommandFailure) -> [File] {
        let owner = Array("\(bundle.nodeName) of \(bundle.certificate.issuer)\n".utf8)
        let isOwnData = try SetupFiles.read(layout.dataOwner) == owner
        guard isOwnData || !hasStore else {
            throw CommandFailure(
                "\(layout.dataDirectory) holds the data of another node, or of a standalone one. If nobody needs it, "
                    + "stop that node, move the contents of the directory away, and try again. If it was restored for "
                    + "this node, do the same; then stop the node, and replace its wal and sstables with those")
        }
        let credentials = [
            File(path: layout.authority, contents: bundle.authority.pem, isSecret: false),
            File(path: layout.clusterSecret, contents: bundle.credentials.secretsOfNewNode, isSecret: true),
            File(path: layout.rootToken, contents: bundle.credentials.rootToken, isSecret: true),
            File(path: layout.key, contents: bundle.key, isSecret: true),
            File(path: layout.certificate, contents: bundle.certificate.pem, isSecret: false),
        ]
        for file in credentials where !isOwnData {
            // The package creates a secret of its own, which nothing has used yet.
            if account != nil, file.path == layout.clusterSecret { continue }
            guard let existing = try SetupFiles.read(file.path), existing != file.contents else { continue }
            throw CommandFailure("\(file.path) exists and is not from this bundle. Move it away, and try again")
        }
        if !isBehindNAT { try checkAddress() }
        if account != nil { try checkPorts() }
        // With ip_nonlocal_bind, every founder's address looks like this machine's.
        let isAmbiguous = founds && bundle.peers.count { SystemHosts.isBindable($0.host) == true } > 1
        let settings = Array(layout.settingsText(for: bundle, namesOwnAddress: isBehindNAT || isAmbiguous).utf8)
        // The owner comes first and the settings last, so that an interrupted installation can be repeated.
        return [File(path: layout.dataOwner, contents: owner, isSecret: false)] + credentials
            + (founds ? [foundersFile] : [])
            + [File(path: layout.settings, contents: settings, isSecret: false)]
    }

    private func checkAddress() throws(CommandFailure) {
        let host = bundle.address.host
        guard let isLocal = SystemHosts.isBindable(host) else {
            throw CommandFailure("\(host), the name of \(bundle.nodeName), does not resolve on this machine")
        }
        guard !isLocal else { return }
        throw CommandFailure(
            "this is the bundle of \(bundle.nodeName) at \(host), which is not an address of this machine. Install it "
                + "there or, if a router forwards that address to this machine, add -behind-nat")
    }

    /// The service is started without waiting, so a node that cannot listen would go unnoticed here.
    private func checkPorts() throws(CommandFailure) {
        for port in [bundle.apiPort, bundle.address.port] {
            guard port >= Self.firstUnprivilegedPort else {
                throw CommandFailure("the service may not listen on port \(port), because it does not run as root")
            }
            guard Self.isInUse(port) else { continue }
            throw CommandFailure(
                "another program listens on port \(port) of this machine. Stop it, or give vikdb setup other ports "
                    + "with -api-port and -replication-port")
        }
    }

    private static var firstUnprivilegedPort: Int {
        let file = try? SetupFiles.read("/proc/sys/net/ipv4/ip_unprivileged_port_start")
        return Int(String(decoding: file ?? [], as: UTF8.self).filter(\.isNumber)) ?? 1_024
    }

    private static func isInUse(_ port: Int) -> Bool {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(descriptor) }
        // Connections of a program that has ended are no obstacle.
        var enabled: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &enabled, socklen_t(MemoryLayout<Int32>.size))
        let address = try! SocketAddress(ipAddress: "0.0.0.0", port: port)
        let result = address.withSockAddr { pointer, size in bind(descriptor, pointer, socklen_t(size)) }
        return result != 0 && errno == EADDRINUSE
    }

    // MARK: An installed node

    private mutating func planCredentialChange(_ settings: SettingsFile) throws(CommandFailure) {
        // The operator may have moved either file, or do without.
        let secretFile: String? = settings["cluster-secret-file"]
        let tokenFile: String? = settings["root-token-file"]
        let token: String? = try tokenFile.flatMap { path throws(CommandFailure) in try SetupFiles.rootToken(at: path) }
        let secret: [UInt8]? = try secretFile.flatMap { path throws(CommandFailure) in try SetupFiles.read(path) }
        credentialChange = bundle.credentials.change(ofSecret: secret, rootToken: token)
        if let secretFile, let contents = credentialChange.clusterSecret {
            files.append(File(path: secretFile, contents: contents, isSecret: true))
        }
        if let tokenFile, let contents = credentialChange.rootToken {
            files.append(File(path: tokenFile, contents: contents, isSecret: true))
        }
    }

    private func renewedFiles(_ settings: SettingsFile) throws(CommandFailure) -> [File] {
        guard let name = settings["node-id"] else {
            throw CommandFailure(
                "\(layout.settings) has settings of its own, which would be lost. Move it away, and try again")
        }
        let installed = try SetupFiles.read(layout.certificate).flatMap(CertificateList.init(pem:))
        let authorities = try SetupFiles.read(layout.authority).flatMap(CertificateList.init(pem:))
        let isSameCluster =
            authorities.map(bundle.certificate.isSigned) ?? installed?.isSigned(by: bundle.authority) ?? false
        guard isSameCluster else {
            throw CommandFailure(
                "\(layout.settings) belongs to \(name) of another cluster: \(layout.authority) lacks this bundle's CA")
        }
        guard name == bundle.nodeName else {
            throw CommandFailure("this machine is \(name), but the bundle is that of \(bundle.nodeName)")
        }
        guard settings["tls-cert-file"] == layout.certificate, settings["tls-key-file"] == layout.key else {
            throw CommandFailure(
                "\(layout.settings) no longer names \(layout.certificate) and \(layout.key), so the node would not "
                    + "use the new certificate")
        }
        if let installed, installed.validity.lowerBound > bundle.certificate.validity.lowerBound {
            throw CommandFailure("\(layout.certificate) is newer than the certificate in this bundle, and stays in use")
        }
        let authority = authorities?.renewed(from: bundle.authority) ?? bundle.authority
        var changed: [File] = []
        if authority.pem != authorities?.pem {
            changed.append(File(path: layout.authority, contents: authority.pem, isSecret: false))
        }
        let installedKey = try SetupFiles.read(layout.key)
        if installed?.pem != bundle.certificate.pem || installedKey != bundle.key {
            changed.append(File(path: layout.key, contents: bundle.key, isSecret: true))
            changed.append(File(path: layout.certificate, contents: bundle.certificate.pem, isSecret: false))
        }
        return changed
    }
}

/// The lines of an installed node's settings that `vikdb setup move` changes.
struct MovedSettings {
    private static let movesName: String = "new-addresses"

    /// By the name of the setting. An empty line removes it.
    private var lines: [String: String] = [:]

    /// Whether a move has been recorded or called off, and nothing else changes.
    var onlyEndsMoves: Bool { lines == [Self.movesName: ""] }

    /// Nil if nothing changes.
    init?(for bundle: NodeBundle, changing settings: SettingsFile) {
        let installed: String? = settings[Self.movesName]
        if bundle.movesLine != installed.map({ "\(Self.movesName) = \($0)" }) {
            lines[Self.movesName] = bundle.movesLine ?? ""
        }
        let recorded: HostPort = bundle.moves.first { $0.new == bundle.address }?.old ?? bundle.address
        // An earlier bundle may have moved the settings to a host that is no longer wanted.
        let planned: [String] = (installed ?? "").split(separator: ",").compactMap { entry in
            let ends: [HostPort] = entry.split(separator: "=").compactMap { try? HostPort.parse(String($0)) }
            return ends.first == recorded ? ends.last?.host : nil
        }
        for name in ["addr", "advertise-addr", "admin-addr", "advertise-replication"] {
            guard let address = try? HostPort.parse(settings[name] ?? ""),
                address.host == recorded.host || planned.contains(address.host),
                let moved = try? HostPort(host: bundle.address.host, port: address.port), moved != address
            else { continue }
            lines[name] = "\(name) = \(moved)"
        }
        if lines.isEmpty { return nil }
    }

    func applied(to file: [UInt8]) -> [UInt8] {
        var missing: [String: String] = lines
        let text = String(decoding: file, as: UTF8.self)
        var result: [String] = []
        for old in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline) {
            let new: String? = missing.removeValue(forKey: (try? SettingsText.setting(old))?.name ?? "")
            if new != "" { result.append(new ?? String(old)) }
        }
        if result.last == "" { result.removeLast() }
        return Array((result + missing.values.sorted()).map { $0 + "\n" }.joined().utf8)
    }
}

/// The user and group that the systemd service runs as.
struct ServiceAccount {
    let user: uid_t
    let group: gid_t

    /// - Throws: unless this process may write the service's files.
    init() throws(CommandFailure) {
        guard geteuid() == 0 else {
            throw CommandFailure("installing the service needs root: use sudo, or -into DIRECTORY to run it yourself")
        }
        guard let user = getpwnam("vikdb")?.pointee.pw_uid, let group = getgrnam("vikdb")?.pointee.gr_gid else {
            throw CommandFailure(
                "the user or group vikdb is missing: install the Debian package or, with the tarball, run "
                    + "systemd-sysusers. To run the node yourself, use -into DIRECTORY")
        }
        self.user = user
        self.group = group
    }
}
