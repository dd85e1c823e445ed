import ArgumentParser
import NIOCore
import VikClient
import VikDB

/// `vikdb import`: loads keys and values from JSON Lines into a running cluster.
struct ImportCommand: RemoteCommand {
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

    func run(_ db: VikClient) async throws {
        let input = try ClusterStatus.local { () throws(CommandFailure) in try InputStream(file) }
        var (imported, leftOut) = (0, 0)
        var batch = PairBatch()
        func send() async throws {
            guard batch.count + batch.leftOut > 0 else { return }
            for (path, body) in batch.requests { try await write(body, to: path, db, after: imported) }
            imported += batch.count
            leftOut += batch.leftOut
            batch = PairBatch()
            StandardError.writeProgress("vikdb import: \(imported) keys")
        }
        var lines = LineReader(input: input)
        while let line = try lines.next() {
            if let problem = batch.append(line: line.span) {
                throw CommandFailure(
                    "line \(lines.number): \(problem). \(imported) keys were imported before this error")
            }
            if !batch.hasRoom || batch.count >= maxBatchPairs { try await send() }
        }
        try await send()
        StandardError.writeProgress("")
        let others = leftOut == 0 ? "" : "; skipped \(leftOut) attached to a lease"
        try StandardOutput.write(line: "imported \(imported) keys" + others)
    }

    private func write(_ body: ByteBuffer, to path: String, _ db: VikClient, after imported: Int) async throws {
        var request = APIRequest(.post, path, body: body)
        // Writing a batch twice is harmless.
        request.mayRepeat = true
        do {
            try await db.send(request)
        } catch {
            let failure = CommandFailure(error)
            throw CommandFailure(
                "\(failure.sentence). \(imported) keys were imported before this error; the import can be run again",
                status: failure.status)
        }
    }
}

private struct LineReader {
    /// The largest key and value in Base64, with every slash escaped.
    private static let maxLineBytes = 4 << 20

    let input: InputStream
    /// Of the line last returned, from 1.
    private(set) var number = 0
    private var pending: ArraySlice<UInt8> = []
    private var isAtEnd = false

    init(input: InputStream) {
        self.input = input
    }

    /// Without its newline.
    mutating func next() throws(CommandFailure) -> [UInt8]? {
        number += 1
        while !isAtEnd {
            if let end = pending.firstIndex(of: UInt8(ascii: "\n")) {
                defer { pending = pending[(end + 1)...] }
                return Array(pending[..<end])
            }
            guard pending.count <= Self.maxLineBytes else {
                throw CommandFailure("line \(number) is too long, expected one key and value per line")
            }
            let piece = try input.next()
            isAtEnd = piece.readableBytes == 0
            pending = (Array(pending) + piece.readableBytesView)[...]
        }
        defer { pending = [] }
        return pending.isEmpty ? nil : Array(pending)
    }
}
