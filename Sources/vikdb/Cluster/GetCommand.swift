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
            The exit status is 1 if there is no such key. -output json also tells the version, for put -if-version.
            """)

    @Argument(help: "The key.")
    var key: String

    @OptionGroup var keys: KeyFlags

    @Option(
        name: .both("output"),
        help: .value(
            "text|json|raw|base64|hex", "text ends with a newline; raw is the value and nothing else."))
    var output = OutputFormat.text

    @Flag(name: .both("stale"), help: "Take what the node has, also without a majority.")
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
        // In a terminal, a value may pose as something else.
        case .text where isatty(STDOUT_FILENO) == 0: try StandardOutput.write(value + Data("\n".utf8))
        case .text, .json, .base64, .hex: try StandardOutput.write(line: output.encoding.text(of: value))
        }
    }
}
