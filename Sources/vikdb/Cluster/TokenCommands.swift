import ArgumentParser
import FoundationEssentials
import VikClient
import VikDB
import VikWire

/// `vikdb token`: manages tokens and the mode.
struct TokenCommands: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Creates, lists, changes and enforces tokens.",
        discussion: """
              vikdb token create NAME -allow RIGHTS   prints NAME.SECRET, only this once
              vikdb token update NAME -allow RIGHTS   replaces the rights
              vikdb token delete NAME
              vikdb token rotate NAME                 prints a second secret
              vikdb token rotate NAME -finish         drops the old one (-cancel: the new)
              vikdb token list
              vikdb token mode [off|observe|enforce]  shows or sets the mode
              vikdb token self                        shows your own token's rights

            Rights are read:PREFIX, write:PREFIX, metrics and admin, as in -allow read:config/,write:jobs/. An empty \
            prefix means all keys, and write does not include read. Percent-encode "," and "%" in a prefix.

            Until tokens are enforced, run these commands on a node's own machine, at its -admin-addr, or with its root \
            token. From then on they need an admin token in VIKDB_TOKEN or -token-file, as does switching to enforce.
            """)

    enum Action: String, CaseIterable, ExpressibleByArgument {
        case create, update, delete, rotate, list, mode
        case own = "self"
    }

    @Argument(help: ArgumentHelp("What to do."))
    var action: Action

    @Argument(help: ArgumentHelp("The token's name, or the mode.", valueName: "name"))
    var value: String?

    @Option(name: .both("allow"), help: .value("right,…", "The rights, for create and update. May be repeated."))
    var allow: [String] = []

    @Flag(name: .both("finish"), help: "For rotate: drop the old secret.")
    var finishes = false

    @Flag(name: .both("cancel"), help: "For rotate: drop the new secret.")
    var cancels = false

    @Flag(name: .both("json"), help: "For list and self: print one JSON object per token.")
    var json = false

    @OptionGroup var cluster: ClusterFlags

    func validate() throws {
        guard allow.isEmpty != (action == .create || action == .update) else {
            throw ValidationError("create and update need -allow, as in -allow read:config/, and nothing else takes it")
        }
        guard !(finishes && cancels), action == .rotate || !(finishes || cancels) else {
            throw ValidationError("only rotate takes -finish or -cancel, and not both")
        }
        guard !json || action == .list || action == .own else { throw ValidationError("only list and self take -json") }
        guard !allow.contains(where: { $0.allSatisfy(\.isWhitespace) }) else {
            throw ValidationError("-allow is empty")
        }
        switch action {
        case .create, .update, .delete, .rotate:
            guard Token.isValid(name: (value ?? "").utf8) else {
                throw ValidationError(
                    "expected a name of 1 to \(Token.maxNameBytes) letters, digits, \"-\" or \"_\", without a secret")
            }
        case .mode:
            guard value.map({ TokenMode(name: $0) != nil }) ?? true else {
                throw ValidationError("expected off, observe or enforce")
            }
        case .list, .own: guard value == nil else { throw ValidationError("\(action.rawValue) takes no name") }
        }
    }

    func run(_ db: VikClient) async throws {
        let name = value ?? ""
        // Spaces after commas are common, and a prefix can have its own as %20.
        let rights = allow.flatMap { $0.split(separator: ",") }.map { String($0.trimmed) }
        switch action {
        case .create:
            try await printSecret(undoneBy: "delete \(name)") { try await db.createToken(name, allowing: rights) }
        case .update: try await db.updateToken(name, allowing: rights)
        case .delete: try await db.deleteToken(name)
        case .rotate where finishes: try await db.finishRotation(ofToken: name)
        case .rotate where cancels: try await db.cancelRotation(ofToken: name)
        case .rotate:
            try await printSecret(undoneBy: "rotate \(name) -cancel") { try await db.beginRotation(ofToken: name) }
        case .list: for token in try await db.tokens() { try show(token) }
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
    private func printSecret(undoneBy undo: String, _ make: () async throws -> String) async throws {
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

    private struct Line: Encodable {
        let name: String
        let allow: [String]
        let rotating: Bool
    }

    private func show(_ token: VikClient.TokenInfo) throws {
        guard !json else {
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            let line = Line(name: token.name, allow: token.rights, rotating: token.isRotating)
            return try StandardOutput.write(line: String(decoding: encoder.encode(line), as: UTF8.self))
        }
        let columns = [token.name, token.rights.joined(separator: ",")] + (token.isRotating ? ["rotating"] : [])
        try StandardOutput.write(line: columns.map(LogText.escaped).joined(separator: "\t"))
    }
}
