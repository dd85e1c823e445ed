import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikCommandLine

/// `vikdb get`: prints the value of a key.
struct GetCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Prints the value of a key.",
        discussion: """
            With -output json, the output includes the key's version, for use with vikdb put -if-version.

            The exit status is 1 if the key does not exist.
            """)

    @Argument(help: "The key to read.")
    var key: String

    @OptionGroup var keys: KeyFlags

    @Option(
        name: .both("output"),
        help: .value(
            "text|json|raw|base64|hex", "Output format: text appends a newline, raw prints the exact bytes."))
    var output = OutputFormat.text

    @Flag(name: .both("stale"), help: "Allow a stale read, which needs no majority.")
    var stale = false

    @Option(
        name: .both("wait"),
        help: .time("Wait this long for a missing key to appear, such as 30s or 5m.", in: FlagValues.lifetimes),
        transform: FlagValues.duration(FlagValues.lifetimes))
    var wait: Duration?

    @Option(name: .both("at"), help: .point("Read the key as it was then."), transform: FlagValues.point)
    var at: VikClient.Point?

    @OptionGroup var cluster: ClusterFlags

    func validate() throws {
        if stale, wait != nil { throw ValidationError("-stale and -wait are mutually exclusive") }
        if at != nil, wait != nil { throw ValidationError("-at and -wait are mutually exclusive") }
    }

    func run(_ db: VikClient) async throws {
        let key: Data = try keys.key(key)
        func notFound() -> CommandFailure {
            FolderHint.warn(about: key, as: "get", suggesting: "scan")
            return CommandFailure("key not found", status: ClusterStatus.notFound)
        }
        if output == .json {
            guard let body = try await responseBody(for: key, db) else { throw notFound() }
            return try StandardOutput.write(line: body.jsonLine)
        }
        guard let value = try await entry(for: key, db)?.value.data else { throw notFound() }
        switch output {
        case .raw: try StandardOutput.write(value)
        // Values are escaped only on a terminal, where control characters could spoof other output.
        case .text where isatty(STDOUT_FILENO) == 0: try StandardOutput.write(value + Data("\n".utf8))
        case .text, .json, .base64, .hex: try StandardOutput.write(line: output.encoding.text(of: value))
        }
    }

    private var consistency: VikClient.Consistency { stale ? .stale : .linearizable }

    /// The node's JSON response, as it was sent; nil if the key is missing.
    private func responseBody(for key: Data, _ db: VikClient) async throws -> ByteBuffer? {
        if let wait { return try await db.body(of: key, waitingUpTo: wait) }
        do {
            if let at { return try await db.send(.get(key, consistency, at: at)) }
            return try await db.send(.get(key, consistency))
        } catch let error as VikError where error.code == .keyNotFound {
            return nil
        }
    }

    private func entry(for key: Data, _ db: VikClient) async throws -> VikClient.Entry? {
        if let wait { return try await db.get(key, waitingUpTo: wait) }
        if let at { return try await db.get(key, at: at, consistency: consistency) }
        return try await db.get(key, consistency: consistency)
    }
}
