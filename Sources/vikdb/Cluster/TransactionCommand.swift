import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikDB
import VikWire

/// `vikdb txn`: checks, writes and reads several keys at once.
struct TransactionCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "txn", abstract: "Checks, writes and reads several keys at one moment.",
        discussion: """
            The transaction is a file, or standard input. If all its conditions hold, the operations before "else" take \
            effect, otherwise those after it:

              vikdb txn <<'END'
              if missing lock
              put lock me
              get jobs/next
              else
              get lock
              END

            Conditions are: if exists KEY, if missing KEY, and if TARGET KEY OP VALUE, where TARGET is version, created, \
            writes or value, and OP is ==, !=, < or >. Operations are put KEY VALUE, get KEY, delete KEY and \
            delete-prefix KEY. What has spaces is written in double quotes. It prints what it has read, a line each. The \
            exit status is 2 if a condition does not hold.
            """)

    @Argument(help: ArgumentHelp("The transaction; \"-\" is standard input.", valueName: "file"))
    var file = "-"

    @OptionGroup var keys: KeyFlags

    @Option(
        name: .both("output"),
        help: .value("text|json|base64|hex", "How values are printed; json is what the node answers."))
    var output = OutputFormat.text

    @OptionGroup var repetition: RepetitionFlags
    @OptionGroup var cluster: ClusterFlags

    /// More than any transaction that a node takes has, in bytes.
    private static let maxScriptBytes = 2 * WireLimits.maxCommandPayloadBytes

    private struct Answer: Decodable {
        struct Result: Decodable {
            let op: String
            let value: Data?
            let omitted: Bool?
        }

        let succeeded: Bool
        let results: [Result]
        let replayed: Bool?
    }

    func run(_ client: ClusterClient) throws(CommandFailure) {
        let text = try text()
        let script: TransactionScript
        do throws(TransactionScript.Failure) {
            script = try TransactionScript(text) { try keys.keyEncoding.bytes(of: $0) }
        } catch {
            throw CommandFailure(error.sentence, status: EX_USAGE)
        }
        let body = script.body
        var request = APIRequest(.post, "/kv/txn", json: body)
        request.idempotencyKey = repetition.idempotencyKey
        let answer = try client.ask(request)
        let outcome = try ClusterClient.decode(Answer.self, from: answer)
        if output == .json {
            try StandardOutput.write(line: String(buffer: answer))
        } else {
            for (operation, result) in zip(outcome.succeeded ? body.then : body.else, outcome.results)
            where operation.op == "get" {
                let value = result.value.map(output.encoding.text) ?? (result.omitted == true ? "(omitted)" : "(none)")
                try StandardOutput.write(line: keys.keyEncoding.text(of: operation.key ?? Data()) + "\t" + value)
            }
        }
        if outcome.replayed == true, outcome.results.contains(where: { $0.omitted == true }) {
            throw CommandFailure(
                "the transaction has taken effect, but what it read was lost with the first answer",
                status: ClusterStatus.unknown)
        }
        if !outcome.succeeded { throw CommandFailure("", status: ClusterStatus.conditionFailed) }
    }

    private func text() throws(CommandFailure) -> String {
        let text = try ClusterStatus.local { () throws(CommandFailure) in
            try InputStream(file).whole(limit: Self.maxScriptBytes)
        }
        guard let text else {
            throw CommandFailure("the transaction is larger than a node takes", status: ClusterStatus.refused)
        }
        guard let text = String(validating: text.readableBytesView, as: UTF8.self) else {
            throw CommandFailure(
                "the transaction is not UTF-8: save it so, or convert it with iconv", status: EX_USAGE)
        }
        return text
    }
}
