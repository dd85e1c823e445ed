import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikCommandLine
import VikWire

/// `vikdb txn`: checks, writes and reads several keys atomically.
struct TransactionCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "txn", abstract: "Checks, writes and reads several keys atomically.",
        discussion: """
            The transaction is read from a file or standard input. If all its conditions hold, the operations before \
            "else" run; otherwise, the operations after it run:

              vikdb txn <<'END'
              if missing lock
              put lock me
              get jobs/next
              else
              get lock
              END

            A condition is "if exists KEY", "if missing KEY" or "if TARGET KEY OP VALUE", where TARGET is version, \
            created, writes, value or number, and OP is ==, !=, < or >. value compares bytes, and number compares a \
            counter as a number.

            An operation is "put KEY VALUE", "get KEY", "delete KEY", "delete-prefix KEY", "increment KEY BY" or \
            "touch KEY TTL VERSION", where VERSION may be "any". Each get and increment prints one line.

            A word that begins with a double quote may contain spaces, and the escapes \\", \\\\, \\n, \\t and \
            \\u{HEX}. Any other word, such as {"host":"db1"}, is taken exactly as typed, and may not begin with a \
            single quote. A line that begins with # is a comment.

            The exit status is 2 if a condition fails.
            """)

    /// An output format. `raw` is treated as `text`, with a warning, so the help does not offer it.
    struct OutputChoice: ExpressibleByArgument {
        static let allValueStrings: [String] = ["text", "json", "base64", "hex"]

        let format: OutputFormat

        init(format: OutputFormat) {
            self.format = format
        }

        init?(argument: String) {
            guard let format = OutputFormat(rawValue: argument) else { return nil }
            self.format = format
        }

        var defaultValueDescription: String { format.rawValue }
    }

    @Argument(help: ArgumentHelp("The transaction file, or \"-\" for standard input.", valueName: "file"))
    var file = "-"

    @OptionGroup var keys: KeyFlags

    @Option(
        name: .both("output"),
        help: .value("text|json|base64|hex", "Output format of the values; json prints the node's response."),
        completion: .list(OutputChoice.allValueStrings))
    private var choice = OutputChoice(format: .text)

    private var output: OutputFormat { choice.format }

    @OptionGroup var repetition: RepetitionFlags
    @OptionGroup var cluster: ClusterFlags

    /// In bytes; larger than any transaction that a node accepts.
    private static let maxScriptBytes = 2 * WireLimits.maxCommandPayloadBytes

    func run(_ db: VikClient) async throws {
        let text = try text()
        let script: TransactionScript
        do throws(TransactionScript.Failure) {
            script = try TransactionScript(text) { try keys.keyEncoding.bytes(of: $0) }
        } catch {
            throw CommandFailure(error.sentence, status: EX_USAGE)
        }
        guard !script.isTooLong else {
            throw CommandFailure(
                "a transaction holds \(WireLimits.maxOperationsPerCommand) conditions, as many operations in each branch, "
                    + "and twice as many in all; split it, or use vikdb import",
                status: ClusterStatus.rejected)
        }
        for warning in script.warnings { StandardError.warn("txn", warning) }
        for case .delete(let key) in script.then + script.otherwise { FolderHint.warn(aboutDeletionOf: key) }
        if output == .raw {
            StandardError.warn("txn", "-output raw is not supported here, so values are printed as text")
        }
        let outcome = try await repetition.apply(to: db, for: "txn").transaction(if: script.conditions) {
            for operation in script.then { operation.add(to: &$0) }
        } else: {
            for operation in script.otherwise { operation.add(to: &$0) }
        }
        if output == .json {
            try StandardOutput.write(line: outcome.json.jsonLine)
        } else {
            try print(outcome, of: outcome.succeeded ? script.then : script.otherwise)
        }
        if outcome.isReplayed, outcome.results.contains(.omitted) {
            throw CommandFailure(
                "the transaction has taken effect, but the values it read were lost with the first response",
                status: ClusterStatus.unknown)
        }
        if outcome.results.contains(.omitted) {
            throw CommandFailure(
                "the transaction has run, but some values that it read were too large for one response: get fewer",
                status: ClusterStatus.unknown)
        }
        if !outcome.succeeded { throw CommandFailure("", status: ClusterStatus.conditionFailed) }
    }

    private func print(_ outcome: VikClient.TransactionResult, of operations: [TransactionScript.Operation]) throws {
        var numbers = outcome.numbers[...]
        for (operation, result) in zip(operations, outcome.results) {
            let key: Data
            let value: String
            switch (operation, result) {
            case (.get(let name), .found(let entry)):
                key = name
                value = output.encoding.text(of: entry.value.data)
            case (.get(let name), _):
                key = name
                value = result == .omitted ? "(omitted)" : "(none)"
            case (.increment(let name, _), _):
                key = name
                value = "\(numbers.popFirst() ?? 0)"
            default: continue
            }
            try StandardOutput.write(line: keys.keyEncoding.text(of: key) + "\t" + value)
        }
    }

    private func text() throws(CommandFailure) -> String {
        let text = try ClusterStatus.local { () throws(CommandFailure) in
            try InputStream(file, secretOf: "the script").whole(limit: Self.maxScriptBytes)
        }
        guard let text else {
            throw CommandFailure("the transaction exceeds the maximum size", status: ClusterStatus.rejected)
        }
        guard let text = String(validating: text.readableBytesView, as: UTF8.self) else {
            throw CommandFailure(
                "the transaction is not UTF-8: save it as UTF-8, or convert it with iconv", status: EX_USAGE)
        }
        return text
    }
}
