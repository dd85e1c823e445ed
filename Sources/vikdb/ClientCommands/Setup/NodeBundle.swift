import VikCommandLine
import VikNetwork
import VikPlatform
import VikWire

/// Everything that one node needs, as a text file: a header with the version, named sections, and a checksum.
///
/// Blank lines, indentation, line endings and the encoding do not count, so a bundle survives editors and clipboards.
struct NodeBundle {
    /// How the node finds its cluster at its first start.
    enum Start: String {
        case cluster
        case join
    }

    struct Move: Equatable {
        let old: HostPort
        let new: HostPort
    }

    let nodeName: String
    /// The replication address.
    let address: HostPort
    let apiPort: Int
    var start: Start
    /// The replication addresses of the founders, or of the members to join.
    var peers: [HostPort]
    /// Whether access tokens were enforced when the bundle was written.
    var isSecured: Bool
    let certificate: CertificateList
    let key: [UInt8]
    let authority: CertificateList
    var credentials: SharedCredentials
    /// Of all nodes, as far as the cluster has not recorded them.
    var moves: [Move] = []

    /// Nil if there are no moves.
    var movesLine: String? {
        moves.isEmpty ? nil : "new-addresses = " + moves.map { "\($0.old)=\($0.new)" }.joined(separator: ",")
    }

    /// Many times the size of any bundle.
    static let maxBytes: Int = 1 << 20
    private static let header: String = "VikDB node bundle, version "
    private static let version: Int = 1
    private static let checksumPrefix: String = "sha256 = "

    var text: [UInt8] {
        let predecessors: String = credentials.predecessors.joined(separator: ",")
        let settings = """
            node-id = \(nodeName)
            address = \(address)
            api-port = \(apiPort)
            \(start.rawValue) = \(peers.map(\.description).joined(separator: ","))
            secured = \(isSecured)
            \(movesLine ?? "")
            \(predecessors.isEmpty ? "" : "predecessors = " + predecessors)
            \(credentials.stage == .replace ? "" : "rotation = \(credentials.stage)")
            """
        var sections: [(name: String, content: [UInt8])] = [
            ("node", Array(settings.utf8)), ("certificate", certificate.pem), ("key", key),
            ("authority", authority.pem), ("cluster-secret", credentials.clusterSecret),
            ("root-token", credentials.rootToken),
        ]
        if !credentials.formerSecrets.isEmpty { sections.append(("former-secrets", credentials.formerSecrets)) }
        var lines = [
            Self.header + String(Self.version), "# Keep this file private. Install it with: vikdb setup install FILE",
        ]
        for section in sections { lines += ["[\(section.name)]"] + Self.lines(of: section.content) }
        return Self.file(lines + [Self.checksum(of: lines)])
    }

    private static func lines(of file: [UInt8]) -> [String] {
        let text = String(decoding: file, as: UTF8.self)
        return text.split(whereSeparator: \.isNewline).map { String($0.trimmed) }.filter { !$0.isEmpty }
    }

    private static func file(_ lines: [String]) -> [UInt8] { Array(lines.map { $0 + "\n" }.joined().utf8) }

    private static func checksum(of lines: [String]) -> String {
        let digest = file(lines).withUnsafeBytes { SHA256.digest(of: $0) }
        return checksumPrefix + Hex.encode(digest)
    }
}

extension NodeBundle {
    /// Why a file is not a usable bundle. It never quotes the file, which holds secrets.
    struct Defect: Error {
        let reason: String
    }

    /// Reads a bundle, and checks that a node can start with its contents.
    init(parsing file: [UInt8]) throws(Defect) {
        let sections = try Self.sections(of: file)
        let invalid = Defect(reason: "its settings are invalid")
        guard let settings = try? SettingsFile(contents: Self.file(sections["node"] ?? [])),
            let nodeName = settings["node-id"], nodeName.wholeMatch(of: /[A-Za-z0-9_-]{1,64}/) != nil,
            let address = try? FlagValues.address(settings["address"] ?? ""),
            let apiPort = Int(settings["api-port"] ?? ""), (1...65_535).contains(apiPort),
            let start = [Start.cluster, .join].first(where: { settings[$0.rawValue] != nil }),
            let peers = try? FlagValues.cluster(settings[start.rawValue] ?? ""),
            let isSecured = Bool(settings["secured"] ?? ""),
            let stage = settings["rotation"].map(RotationStage.init) ?? .replace
        else { throw invalid }
        guard let certificate = CertificateList(pem: Self.file(sections["certificate"] ?? [])),
            let authority = CertificateList(pem: Self.file(sections["authority"] ?? []))
        else { throw Defect(reason: "it lacks a certificate") }
        self.init(
            nodeName: nodeName, address: address, apiPort: apiPort, start: start, peers: peers, isSecured: isSecured,
            certificate: certificate, key: Self.file(sections["key"] ?? []), authority: authority,
            credentials: SharedCredentials(
                clusterSecret: Self.file(sections["cluster-secret"] ?? []),
                rootToken: Self.file(sections["root-token"] ?? []),
                predecessors: settings["predecessors"]?.split(separator: ",").map(String.init) ?? [], stage: stage))
        credentials.formerSecrets = Self.file(sections["former-secrets"] ?? [])
        for move in settings["new-addresses"]?.split(separator: ",") ?? [] {
            let ends: [HostPort] = move.split(separator: "=").compactMap { try? FlagValues.address(String($0)) }
            guard ends.count == 2 else { throw invalid }
            moves.append(Move(old: ends[0], new: ends[1]))
        }
        try checkCredentials()
    }

    private static func sections(of file: [UInt8]) throws(Defect) -> [String: [String]] {
        var lines = lines(of: file)
        guard let first = lines.first else { throw Defect(reason: "it is empty") }
        guard first.hasPrefix(header), let found = Int(first.dropFirst(header.count)) else {
            throw Defect(reason: "it is not a bundle, such as the node1.bundle that vikdb setup create writes")
        }
        guard found == version else {
            throw Defect(reason: "it has version \(found), but this vikdb reads version \(version): upgrade vikdb here")
        }
        guard lines.count(where: { $0.hasPrefix(header) }) == 1 else {
            throw Defect(reason: "it holds several bundles: give each machine only its own")
        }
        guard let last = lines.popLast(), last.hasPrefix(checksumPrefix) else {
            throw Defect(reason: "it does not end with its checksum, so it may be truncated: copy it again")
        }
        guard last == checksum(of: lines) else {
            throw Defect(reason: "it does not match its checksum, so it is damaged or was edited: copy it again")
        }
        var sections: [String: [String]] = [:]
        var name = ""
        for line in lines {
            if line.hasPrefix("["), line.hasSuffix("]") {
                name = String(line.dropFirst().dropLast())
            } else {
                sections[name, default: []].append(line)
            }
        }
        return sections
    }

    private func checkCredentials() throws(Defect) {
        do {
            _ = try APICredentials(certificate: certificate.pem, key: key)
            _ = try ClusterSecret.parse(credentials.clusterSecret)
            if !credentials.rootToken.isEmpty { _ = try TokenFile.rootToken(Array(credentials.rootToken.dropLast())) }
        } catch {
            throw Defect(reason: "its credentials are invalid: \(error)")
        }
        guard certificate.isSigned(by: authority), certificate.isValid(for: address.host) else {
            throw Defect(reason: "its certificate is not from its CA, or not for \(address.host)")
        }
    }
}
