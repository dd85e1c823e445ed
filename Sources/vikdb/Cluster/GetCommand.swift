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

    private struct Found: Decodable {
        let value: Data
    }

    func run(_ client: ClusterClient) throws(CommandFailure) {
        let path = try keys.path(of: key) + (stale ? "?consistency=stale" : "")
        let answer = try client.ask(APIRequest(.get, path))
        if output == .json { return try StandardOutput.write(line: String(buffer: answer)) }
        let value = try ClusterClient.decode(Found.self, from: answer).value
        switch output {
        case .raw: try StandardOutput.write(value)
        // Values are escaped only on a terminal, where control characters could spoof other output.
        case .text where isatty(STDOUT_FILENO) == 0: try StandardOutput.write(value + Data("\n".utf8))
        case .text, .json, .base64, .hex: try StandardOutput.write(line: output.encoding.text(of: value))
        }
    }
}
