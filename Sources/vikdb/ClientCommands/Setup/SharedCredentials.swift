import VikNetwork
import VikWire

/// How far a node has come in taking over a new cluster secret. A node dials with its first secret and accepts any, so
/// no link fails as long as no node is two stages ahead of another.
package enum RotationStage: String, Codable, CaseIterable, Sendable {
    case accept
    case prefer
    /// The old secrets are dropped.
    case replace

    /// The secrets of a node at this stage. One that has come further stays as it is.
    package func secrets<Secret: Equatable>(taking new: Secret, after installed: [Secret]) -> [Secret] {
        switch self {
        case .accept: installed.contains(new) ? installed : installed + [new]
        case .prefer: [new] + installed.filter { $0 != new }
        case .replace: [new]
        }
    }
}

/// Identifies the credentials of a node or a directory, without revealing them.
package struct CredentialFingerprints: Decodable, Equatable, Sendable {
    package var clusterSecrets: [String]
    package var rootToken: String?

    package init(clusterSecrets: [String], rootToken: String?) {
        self.clusterSecrets = clusterSecrets
        self.rootToken = rootToken
    }

    var all: [String] { clusterSecrets + (rootToken.map { [$0] } ?? []) }

    /// A node may do without a root token until it is needed.
    func hasForeignRootToken(for directory: Self) -> Bool { rootToken != nil && rootToken != directory.rootToken }

    /// The names of those that differ from the directory's.
    func differences(from directory: Self) -> [String] {
        (clusterSecrets == directory.clusterSecrets ? [] : ["cluster secret"])
            + (hasForeignRootToken(for: directory) ? ["root token"] : [])
    }
}

/// The secrets that all nodes have in common, as a bundle carries them. It does no I/O.
package struct SharedCredentials {
    /// The new contents of a node's files.
    package struct Change {
        package fileprivate(set) var clusterSecret: [UInt8]?
        package fileprivate(set) var rootToken: [UInt8]?
        /// The names of those that differ from the bundle's, but must stay.
        package fileprivate(set) var conflicts: [String] = []
    }

    let clusterSecret: [UInt8]
    /// Empty if the operator has withdrawn it.
    let rootToken: [UInt8]
    /// The fingerprints of those that these may replace.
    let predecessors: [String]
    var stage: RotationStage
    /// During a rotation, those with which other nodes may still dial.
    package var formerSecrets: [UInt8] = []

    package init(clusterSecret: [UInt8], rootToken: [UInt8], predecessors: [String], stage: RotationStage) {
        self.clusterSecret = clusterSecret
        self.rootToken = rootToken
        self.predecessors = predecessors
        self.stage = stage
    }

    package var fingerprints: CredentialFingerprints {
        CredentialFingerprints(
            clusterSecrets: Self.lines(of: clusterSecret).map(\.fingerprint),
            rootToken: (try? TokenFile.rootToken(Array(rootToken.dropLast())))?.fingerprint)
    }

    /// The file of a node that is installed now.
    package var secretsOfNewNode: [UInt8] {
        guard !formerSecrets.isEmpty else { return clusterSecret }
        let lines: [Line] = stage.secrets(
            taking: Self.lines(of: clusterSecret)[0], after: Self.lines(of: formerSecrets))
        return lines.flatMap { $0.text + "\n".utf8 }
    }

    /// A stale bundle must not bring back a leaked token, and a new secret at one node would cut that off.
    ///
    /// - Parameters:
    ///   - secret: the installed file; nil if there is none.
    ///   - token: the installed root token, if there is one.
    package func change(ofSecret secret: [UInt8]?, rootToken token: String?) -> Change {
        var change = Change()
        let wanted: [Line] = Self.lines(of: clusterSecret)
        if let installed = secret.map(Self.lines), installed != wanted {
            if installed.allSatisfy({ [$0] == wanted || predecessors.contains($0.fingerprint) }) {
                let lines: [Line] = stage == .replace ? wanted : stage.secrets(taking: wanted[0], after: installed)
                if lines != installed { change.clusterSecret = lines.flatMap { $0.text + "\n".utf8 } }
            } else {
                change.conflicts.append("cluster secret")
            }
        }
        let installed: String? = token.flatMap { try? TokenFile.rootToken(Array($0.utf8)).fingerprint }
        if let installed, installed != fingerprints.rootToken {
            if predecessors.contains(installed) {
                change.rootToken = rootToken
            } else {
                change.conflicts.append("root token")
            }
        }
        return change
    }

    /// One secret, however it is spelled.
    private struct Line: Equatable {
        let text: [UInt8]
        let fingerprint: String

        static func == (one: Line, other: Line) -> Bool { one.fingerprint == other.fingerprint }
    }

    private static func lines(of file: [UInt8]) -> [Line] {
        file.split(separator: UInt8(ascii: "\n")).compactMap { line in
            (try? ClusterSecret.parse(Array(line))).map { Line(text: Array(line), fingerprint: $0[0].fingerprint) }
        }
    }
}
