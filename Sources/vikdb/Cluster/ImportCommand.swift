import ArgumentParser
import NIOCore
import VikClient
import VikDB

/// `vikdb import`: writes keys and values from lines of JSON to a running cluster.
struct ImportCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "import",
        abstract: "Writes keys and values from lines of JSON to a running cluster.",
        discussion: """
            Each line is {"key":"<base64>","value":"<base64>"}, as vikdb export and vikdb scan -output json print it; "-" \
            is standard input. A count of keys means that they are on the disks of a majority. What is there already is \
            replaced, so an import that was interrupted can be run again. With several endpoints it goes on when one \
            fails. A key that had a time to live gets what was left of it; one that ended with a lease, such as a lock, is \
            left out.

              vikdb scan -prefix users/ -output json | vikdb import - -endpoints http://other:8080
            """)

    @Argument(help: ArgumentHelp("The lines.", valueName: "file"), completion: .file(), transform: FlagValues.file)
    var file: String

    @OptionGroup var cluster: ClusterFlags

    @Option(
        name: .both("max-batch-pairs"),
        help: .value(
            "pairs", "Keys that are written at once; not more than the flag of this name of the node.", default: "1000"),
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
                    throw CommandFailure("line \(number): \(problem). \(imported) keys were imported before")
                }
                if !batch.hasRoom || batch.count >= maxBatchPairs { try send() }
            }
            try send()
            StandardError.writeProgress("")
            let others = leftOut == 0 ? "" : "; left out \(leftOut) that ended with a lease there"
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
                throw CommandFailure("line \(number) is longer than any key with its value, expected one in each line")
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
        // To write a batch twice does no harm.
        request.mayRepeat = true
        do throws(CommandFailure) {
            _ = try client.ask(request)
        } catch {
            throw CommandFailure(
                "\(error.sentence). \(imported) keys were imported before; it can be run again",
                status: error.status)
        }
    }
}
