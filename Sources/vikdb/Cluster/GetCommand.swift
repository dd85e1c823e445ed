import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikDB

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

    @OptionGroup var cluster: ClusterFlags

    func run(_ db: VikClient) async throws {
        let (key, consistency): (Data, VikClient.Consistency) = (try keys.key(key), stale ? .stale : .linearizable)
        if output == .json {
            return try StandardOutput.write(line: String(buffer: await db.send(.get(key, consistency))))
        }
        guard let value = try await db.get(key, consistency: consistency)?.value.data else {
            throw CommandFailure("key not found", status: ClusterStatus.notFound)
        }
        switch output {
        case .raw: try StandardOutput.write(value)
        // Values are escaped only on a terminal, where control characters could spoof other output.
        case .text where isatty(STDOUT_FILENO) == 0: try StandardOutput.write(value + Data("\n".utf8))
        case .text, .json, .base64, .hex: try StandardOutput.write(line: output.encoding.text(of: value))
        }
    }
}
