import ArgumentParser
import NIOCore
import VikClient
import VikDB

/// `vikdb import`: loads keys and values from JSON Lines into a running cluster.
struct ImportCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "import",
        abstract: "Loads keys and values from JSON Lines into a running cluster.",
        discussion: """
            Each line is {"key":"<base64>","value":"<base64>"}, as printed by vikdb export and vikdb scan -output \
            json:

              vikdb scan -prefix users/ -output json | vikdb import - -endpoints http://other:8080

            Existing keys are overwritten, so an interrupted import can be run again. If an endpoint fails, the import \
            continues with the next one. Keys reported as imported are on disk on a majority of the nodes.

            A key with a time to live keeps its remaining time. Keys attached to a lease, such as locks, are skipped.
            """)

    @Argument(
        help: ArgumentHelp("The file to import, or \"-\" for standard input.", valueName: "file"), completion: .file(),
        transform: FlagValues.file)
    var file: String

    @OptionGroup var cluster: ClusterFlags

    @Option(
        name: .both("max-batch-pairs"),
        help: .value(
            "pairs", "Keys per batch. Must not exceed the node's -max-batch-pairs.", default: "1000"),
        transform: FlagValues.number(1...1_000))
    var maxBatchPairs = 1_000

    func execute() -> Int32 {
        CommandFailure.report(as: "import") { () throws(CommandFailure) in
            let input = try ClusterStatus.local { () throws(CommandFailure) in try InputStream(file) }
            let client = try cluster.client()
            var (imported, leftOut) = (0, 0)
            var batch = PairBatch()
            func send() throws(CommandFailure) {
                guard batch.count + batch.leftOut > 0 else { return }
                for (path, body) in batch.requests { try write(body, to: path, over: client, after: imported) }
                imported += batch.count
                leftOut += batch.leftOut
                batch = PairBatch()
                StandardError.writeProgress("vikdb import: \(imported) keys")
            }
            try forEachLine(of: input) { number, line throws(CommandFailure) in
                if let problem = batch.append(line: line.span) {
                    throw CommandFailure("line \(number): \(problem). \(imported) keys were imported before this error")
                }
                if !batch.hasRoom || batch.count >= maxBatchPairs { try send() }
            }
            try send()
            StandardError.writeProgress("")
            let others = leftOut == 0 ? "" : "; skipped \(leftOut) attached to a lease"
            try StandardOutput.write(line: "imported \(imported) keys" + others)
        }
    }

    private func forEachLine(
        of input: InputStream, _ body: (_ number: Int, _ line: [UInt8]) throws(CommandFailure) -> Void
    ) throws(CommandFailure) {
        var number = 1
        var rest: [UInt8] = []
        while true {
            let piece = try input.next()
            guard piece.readableBytes > 0 else { break }
            rest.append(contentsOf: piece.readableBytesView)
            var start = 0
            while let end = rest[start...].firstIndex(of: UInt8(ascii: "\n")) {
                try body(number, Array(rest[start..<end]))
                start = end + 1
                number += 1
            }
            rest.removeFirst(start)
            guard rest.count <= Self.maxLineBytes else {
                throw CommandFailure("line \(number) is too long, expected one key and value per line")
            }
        }
        if !rest.isEmpty { try body(number, rest) }
    }

    /// The largest key and value in Base64, with every slash escaped.
    private static let maxLineBytes = 4 << 20

    private func write(
        _ body: ByteBuffer, to path: String, over client: ClusterClient, after imported: Int
    ) throws(CommandFailure) {
        var request = APIRequest(.post, path, body: body)
        // Writing a batch twice is harmless.
        request.mayRepeat = true
        do throws(CommandFailure) {
            _ = try client.ask(request)
        } catch {
            throw CommandFailure(
                "\(error.sentence). \(imported) keys were imported before this error; the import can be run again",
                status: error.status)
        }
    }
}
