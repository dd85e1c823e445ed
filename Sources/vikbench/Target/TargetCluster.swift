import NIOCore
import NIOPosix
import VikClient
import VikCommandLine
import VikDB
import VikWire

/// The running cluster of `--target`, which may hold somebody's data. Its calls block.
struct TargetCluster: Sendable {
    /// What all keys of this benchmark begin with.
    let keyFolder: String
    let trust: APITrust?
    private let settings: ConnectionSettings
    private let configuration: VikClient.Configuration

    static let defaultPrefix: String = "vikbench/"
    /// Long enough for an election.
    private static let probeTimeout: Duration = .seconds(5)

    /// Reads the credentials.
    init(_ settings: ConnectionSettings, prefix: String) throws(ConnectionSettings.Failure) {
        self.settings = settings
        trust = try settings.trust()
        configuration = try settings.configuration(trust: trust)
        // The prefix may have other keys, which the command that deletes these must not match.
        // Not from the seed, or the values of an earlier benchmark with that seed would pass for lost writes.
        keyFolder = prefix + String(UInt32.random(in: 0x8000_0000...UInt32.max), radix: 16) + "/"
    }

    var targets: [APITarget] { settings.endpoints }
    var token: String? { configuration.token }
    var warnings: [String] { settings.warnings }

    /// What the operator needs to know before the load starts.
    var notices: [String] {
        [
            "the load uses up the cluster's history, so undo, watches and reads of the past may reach back less far",
            "its keys will remain; delete them with: \(deleteCommand)",
        ]
    }

    /// Makes a wrong address or credential an error before the load starts.
    func probe() throws {
        try requireAccess()
        if targets.count > 1 { try requireOneCluster() }
    }

    /// The keys would be missing at a node of another cluster, which would look like lost writes.
    private func requireOneCluster() throws {
        guard let mismatch = try survey().mismatch else { return }
        throw BenchmarkError("cannot use --target: \(mismatch)")
    }

    /// Without a majority, errors come from the nodes that work, so this names the others.
    func explained(_ failure: String) -> String {
        guard let survey = try? survey(), survey.leader == nil, let view = survey.view, view.replication,
            view.leaderId == nil
        else {
            return failure
        }
        let silent = survey.responses.filter { (try? $0.result.get()) == nil }.map(\.endpoint.address)
        let cause = silent.isEmpty ? "see vikdb status" : "no response from \(silent.joined(separator: ", "))"
        return "the cluster has no leader, which needs a majority of its nodes: \(cause)"
    }

    private func survey() throws -> ClusterSurvey {
        let db = VikClient(targets: targets, timeout: Self.probeTimeout, configuration: configuration)
        return try ConnectionSettings.eventLoops.next().makeFutureWithTask { await ClusterSurvey.take(db) }.wait()
    }

    private func requireAccess() throws {
        guard let error = probe(targets) else { return }
        let hint = error.code == .unauthorized && token == nil ? "; set --token-file or VIKDB_TOKEN_FILE" : ""
        let rights = error.code == .forbidden ? "; the token needs read and write on --prefix" : ""
        let message = error.code == .unavailable ? explained(error.message) : error.message
        throw BenchmarkError("cannot use --target: \(message)\(hint)\(rights)")
    }

    /// Why a node cannot be reached; nil if it responds, even with an error that may pass.
    func obstacle(at node: Int) -> String? {
        probe([targets[node]]).flatMap { $0.origin == .node ? nil : explained($0.message) }
    }

    private func probe(_ targets: [APITarget]) -> VikError? {
        let db = VikClient(targets: targets, timeout: Self.probeTimeout, configuration: configuration)
        let get = ConnectionSettings.eventLoops.next().makeFutureWithTask { _ = try await db.get(keyFolder) }
        do {
            try get.wait()
            return nil
        } catch {
            return error as? VikError ?? VikError(.unavailable, "\(error)")
        }
    }

    /// Names the files that came from the environment too, since it may have been set for this command alone.
    private var deleteCommand: String {
        var flags: [(name: String, value: String?)] = [
            ("prefix", keyFolder), ("endpoints", targets.map(\.description).joined(separator: ",")),
            ("token-file", settings.tokenFile),
        ]
        if settings.usesTLS {
            flags.append(("tls-ca-file", settings.caFile))
            flags.append(("tls-cert-file", settings.certificateFile))
            flags.append(("tls-key-file", settings.keyFile))
        }
        let words = flags.compactMap { name, value in
            value.map { "-\(name)\($0.hasPrefix("-") ? "=" : " ")\($0.shellQuoted)" }
        }
        return "vikdb delete " + words.joined(separator: " ")
    }
}
