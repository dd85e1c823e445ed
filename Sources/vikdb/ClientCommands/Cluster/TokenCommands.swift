import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikCommandLine
import VikNetwork
import VikPlatform
import VikWire

/// `vikdb token`: manages tokens and the mode.
struct TokenCommands: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Creates, lists, changes and enforces access tokens.",
        discussion: """
              vikdb token create NAME -allow RIGHTS   prints NAME.SECRET, only this once
              vikdb token create … -ttl 1h            makes one that expires
              vikdb token create … -secret-file -     uses the secret on standard input
              vikdb token update NAME -allow RIGHTS   replaces the rights
              vikdb token delete NAME
              vikdb token rotate NAME                 prints a second secret
              vikdb token rotate NAME -finish         drops the old one (-cancel: the new)
              vikdb token list                        shows when each secret was last used
              vikdb token mode [off|observe|enforce]  shows or sets the mode
              vikdb token self                        shows your access token's rights

            Rights are read:PREFIX, write:PREFIX, history:PREFIX, metrics, backup and admin, as in -allow \
            read:config/,write:jobs/. For all keys, write read-all, write-all or history-all. The right history \
            includes read, but the right write does not. Percent-encode "," and "%" in a prefix.

            With -output json, list and self print one JSON object per access token.

            Until access tokens are enforced, run these commands on a node's own machine, at its -admin-addr, or with \
            an admin or root token. From then on they need an admin token in VIKDB_TOKEN or -token-file, as does \
            switching to enforce.
            """)

    enum Action: String, CaseIterable, ExpressibleByArgument {
        case create, update, delete, rotate, list, mode
        case own = "self"
    }

    @Argument(help: ArgumentHelp("What to do."))
    var action: Action

    @Argument(help: ArgumentHelp("The access token's name, or the mode.", valueName: "name"))
    var value: String?

    @Option(name: .both("allow"), help: .value("right,…", "The rights, for create and update. May be repeated."))
    var allow: [String] = []

    @Option(
        name: .both("secret-file"),
        help: .value(
            "path",
            "For create: use the random secret in this file, or \"-\" for standard input. Running the same command "
                + "again succeeds."),
        completion: .file(), transform: FlagValues.file)
    var secretFile: String?

    @Option(
        name: .both("ttl"),
        help: .time("For create: when the access token expires.", in: FlagValues.lifetimes, default: "never"),
        transform: FlagValues.duration(FlagValues.lifetimes))
    var ttl: Duration?

    @Flag(name: .both("finish"), help: "For rotate: drop the old secret.")
    var finishes = false

    @Flag(name: .both("cancel"), help: "For rotate: drop the new secret.")
    var cancels = false

    @OptionGroup var format: JSONFlags

    @OptionGroup var cluster: ClusterFlags

    func validate() throws {
        let needsRights = action == .create || action == .update
        let hasRights = !allow.isEmpty
        guard hasRights == needsRights else {
            throw ValidationError("create and update need -allow, as in -allow read:config/, and nothing else takes it")
        }
        let endings = [finishes, cancels].count { $0 }
        let allowedEndings = action == .rotate ? 1 : 0
        guard endings <= allowedEndings else {
            throw ValidationError("only rotate takes -finish or -cancel, and not both")
        }
        guard secretFile == nil || action == .create else { throw ValidationError("only create takes -secret-file") }
        guard ttl == nil || action == .create else { throw ValidationError("only create takes -ttl") }
        if format.isJSON, action != .list, action != .own {
            throw ValidationError("only list and self take -json or -output json")
        }
        guard !allow.contains(where: { $0.allSatisfy(\.isWhitespace) }) else {
            throw ValidationError("-allow is empty")
        }
        _ = try rights()
        switch action {
        case .create, .update, .delete, .rotate:
            guard Token.isValid(name: (value ?? "").utf8) else {
                throw ValidationError(
                    "expected a name of 1 to \(Token.maxNameBytes) letters, digits, \"-\" or \"_\", without a secret")
            }
        case .mode:
            if let value, TokenMode(name: value) == nil {
                throw ValidationError("expected off, observe or enforce")
            }
        case .list, .own: guard value == nil else { throw ValidationError("\(action.rawValue) takes no name") }
        }
    }

    /// As the API spells them.
    private func rights() throws -> [String] {
        // Spaces after commas are common, and a prefix can have its own as %20.
        try allow.flatMap { $0.fields(separatedBy: ",") }.filter { !$0.isEmpty }.map {
            try RightWords.right(for: String($0[...].trimmed))
        }
    }

    func run(_ db: VikClient) async throws {
        let name = value ?? ""
        let rights: [String] = try rights()
        switch action {
        case .create:
            if let secretFile {
                return try await db.createToken(
                    name, allowing: rights, secret: Self.secret(in: secretFile), expiresAfter: ttl)
            }
            try await printSecret(undoneBy: "delete \(name)") {
                try await db.createToken(name, allowing: rights, expiresAfter: ttl)
            }
        case .update: try await db.updateToken(name, allowing: rights)
        case .delete: try await db.deleteToken(name)
        case .rotate where finishes: try await db.finishRotation(ofToken: name)
        case .rotate where cancels: try await db.cancelRotation(ofToken: name)
        case .rotate:
            try await printSecret(undoneBy: "rotate \(name) -cancel") { try await db.beginRotation(ofToken: name) }
        case .list: try await list(db)
        case .own:
            guard let token = try await db.ownToken() else {
                throw CommandFailure(
                    "no token was sent; set VIKDB_TOKEN or -token-file", status: ClusterStatus.notFound)
            }
            try show(token)
        case .mode:
            guard let mode = VikClient.TokenMode(rawValue: name) else {
                return try StandardOutput.write(line: await db.tokenMode().rawValue)
            }
            try await db.setTokenMode(mode)
        }
    }

    /// A secret is shown only once, so if it is lost on the way, the change has to be undone.
    ///
    /// - Parameter undo: the arguments of `vikdb token` that undo it, for the error message.
    private func printSecret(undoneBy undo: String, _ make: () async throws -> String) async throws {
        try StandardOutput.requireOpen()
        do {
            try StandardOutput.write(line: await make())
        } catch {
            let failure = CommandFailure(error)
            guard failure.status == ClusterStatus.unknown || !(error is VikError) else { throw failure }
            throw CommandFailure(
                "\(failure.sentence). The secret is lost: run \"vikdb token \(undo)\" and start over",
                status: failure.status)
        }
    }

    private static func secret(in file: String) throws -> String {
        // The path is not quoted, since it may be a secret that was given by mistake.
        guard let content = try? InputStream(file).text(limit: 1 << 12) else {
            throw CommandFailure("-secret-file cannot be read as UTF-8, or is too large for a secret", status: EX_IOERR)
        }
        guard let secret = try? TokenFile.text(in: Array(content.utf8)) else {
            throw CommandFailure(
                "-secret-file: expected one secret in printable ASCII, and nothing else", status: EX_USAGE)
        }
        return secret
    }

    private func list(_ db: VikClient) async throws {
        do {
            let usage = try await db.tokenUsage()
            for token in usage.tokens { try show(token.info, lastUsed: token.lastUsed, since: usage.trackedSince) }
            guard !usage.unreachable.isEmpty else { return }
            StandardError.warn("token", "uses at \(usage.unreachable.joined(separator: ", ")) are missing: no response")
        } catch let error as VikError where error.code.rawValue == "not_enabled" {
            for token in try await db.tokens() { try show(token) }
            StandardError.warn("token", "times of last use are shown once the whole cluster is upgraded")
        }
    }

    /// Rounded down to a unit that keeps it short.
    private static func text(of left: Duration) -> String {
        let seconds: Int64 = left.components.seconds
        let units: [(seconds: Int64, name: String)] = [(86_400, "d"), (3_600, "h"), (60, "m")]
        let unit = units.first { seconds >= 2 * $0.seconds } ?? (1, "s")
        return "\(seconds / unit.seconds)\(unit.name)"
    }

    private struct Line: Encodable {
        let name: String
        let allow: [String]
        let rotating: Bool
        let expiresIn: Int64?
        let lastUsed: [String?]?
        let trackedSince: String?
    }

    private func show(_ token: VikClient.TokenInfo, lastUsed: [Date?]? = nil, since: Date? = nil) throws {
        func text(of date: Date) -> String {
            WallClock.text(of: UnixTime(seconds: UInt64(exactly: date.timeIntervalSince1970) ?? 0))
        }
        let times = lastUsed?.map { $0.map(text) }
        let since = since.map(text)
        guard !format.isJSON else {
            let line = Line(
                name: token.name, allow: token.rights.map(RightWords.word), rotating: token.isRotating,
                expiresIn: token.expiresIn?.components.seconds, lastUsed: times, trackedSince: since)
            return try StandardOutput.write(line: line.jsonLine())
        }
        var columns = [token.name, RightWords.text(of: token.rights)]
        if token.isRotating || times != nil { columns.append(token.isRotating ? "rotating" : "") }
        let labels = token.isRotating ? ["old secret ", "new secret "] : [""]
        for (label, time) in zip(labels, times ?? []) {
            if let time {
                columns.append("\(label)last used \(time)")
            } else {
                columns.append("\(label)not used since \(since ?? "")")
            }
        }
        if let left = token.expiresIn {
            columns.append(left == .zero ? "expired" : "expires in \(Self.text(of: left))")
        }
        try StandardOutput.write(line: columns.map(LogText.escaped).joined(separator: "\t"))
    }
}
