import ArgumentParser
import Glibc
import NIOCore
import VikClient
import VikDB
import VikWire

/// `vikdb backup`: writes the state of a running cluster to a file, or verifies such a file.
struct BackupCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Writes the whole state of a running cluster, at one moment, to a file.",
        discussion: """
            Any node will do, and goes on serving. It gives backups to callers on its own machine and at its \
            -admin-addr alone. If it gives none, or stops in the middle, the next of -endpoints is asked for all of \
            it. The file is verified as it is written, and gets its name once it is complete. "-" is standard output. \
            vikdb restore makes a new cluster from it. The exit status is 1 if there is no good backup, and 2 if \
            nothing could be begun.
            """)

    @Argument(help: ArgumentHelp("The file.", valueName: "file"), completion: .file(), transform: FlagValues.file)
    var file: String

    @OptionGroup var cluster: ClusterFlags

    @Flag(name: .both("stale"), help: "Take what the node has, also without a majority. The file says so.")
    var stale = false

    @Option(
        name: .both("rate"), help: .value("bytes", "Bytes of the file per second at most.", default: "no limit"),
        transform: FlagValues.number(64 << 10...1 << 40))
    var rate: Int?

    @Flag(name: .both("verify"), help: "Only verify an existing file. Needs no node.")
    var verify = false

    func execute() -> Int32 {
        CommandFailure.report(as: "backup") { () throws(CommandFailure) in
            if verify { try verifyFile() } else { try write() }
        }
    }

    private func verifyFile() throws(CommandFailure) {
        let input = try InputStream(file)
        print(try read { () throws(BackupError) in try input.nextOfBackup() })
    }

    /// How long a node may take to begin, and be silent later, while there are others to ask. One that waits for a
    /// majority gives up earlier than that.
    private static let patience: (atFirst: UInt64, later: UInt64) = (6_000, 20_000)

    private enum Trouble: Error {
        /// Another one may do better.
        case withNode(CommandFailure)
        case withFile(CommandFailure)
    }

    /// Takes the backup from the first node that gives a whole one. No two nodes have the same state, so each begins
    /// with an empty file.
    private func write() throws(CommandFailure) {
        let (targets, trust) = try cluster.nodes()
        var output = try OutputStream(file)
        for (number, target) in targets.enumerated() {
            let isLast = number == targets.count - 1
            var written = 0
            let summary: String
            do throws(Trouble) {
                summary = try read(from: target, trust, hasTime: isLast) { piece throws(CommandFailure) in
                    try output.write(piece)
                    written += piece.readableBytes
                }
            } catch {
                switch error {
                case .withNode(let failure) where !isLast && (output.isHidden || written == 0):
                    StandardError.writeProgress("")
                    StandardError.write(
                        line: "vikdb backup: \(LogText.escaped(failure.sentence)); beginning anew with "
                            + "\(targets[number + 1])")
                    if written > 0 { output = try OutputStream(file) }
                    continue
                case .withNode(let failure), .withFile(let failure): throw failure
                }
            }
            try output.finish()
            StandardError.writeProgress("")
            if !isStandardOutput(file) { print(summary) }
            return
        }
    }

    /// Whether nothing may follow the backup there: "-", or a name such as /dev/stdout.
    private func isStandardOutput(_ file: String) -> Bool {
        var (named, output) = (stat(), stat())
        return file == "-"
            || stat(file, &named) == 0 && fstat(STDOUT_FILENO, &output) == 0
                && (named.st_dev, named.st_ino) == (output.st_dev, output.st_ino)
    }

    /// Passes on a node's backup, and verifies it on its way.
    ///
    /// - Parameter hasTime: whether to wait for the node as long as it may ever take.
    /// - Returns: what the backup is.
    private func read(
        from target: APITarget, _ trust: APITrust?, hasTime: Bool,
        _ write: @escaping (ByteBuffer) throws(CommandFailure) -> Void
    ) throws(Trouble) -> String {
        let client: APIClient
        let refusal: ByteBuffer?
        do throws(ConnectionError) {
            client = try APIClient(to: target, trust)
        } catch {
            throw .withNode(CommandFailure("\(error)", status: 2))
        }
        defer { client.close() }
        do throws(ConnectionError) {
            if !hasTime { client.patienceMilliseconds = Self.patience.atFirst }
            let path = "/cluster/backup" + (stale ? "?consistency=stale" : "")
            refusal = try client.send(APIRequest(.get, path)).status == 200 ? nil : try client.body()
            if !hasTime { client.patienceMilliseconds = Self.patience.later }
        } catch {
            throw .withNode(CommandFailure("\(error)"))
        }
        if let refusal {
            throw .withNode(
                CommandFailure("\(target) refuses: \(ClusterClient.reason(in: refusal))", status: 2))
        }
        var pace = Pace(bytesPerSecond: rate)
        var trouble: Trouble?
        do throws(CommandFailure) {
            return try read { () throws(BackupError) in
                do throws(ConnectionError) {
                    let piece = try client.nextPiece() ?? ByteBuffer()
                    do throws(CommandFailure) {
                        try write(piece)
                    } catch {
                        trouble = .withFile(error)
                        return ByteBuffer()
                    }
                    pace.wait(after: piece.readableBytes)
                    return piece
                } catch {
                    trouble = .withNode(CommandFailure("\(error)"))
                    return ByteBuffer()
                }
            }
        } catch {
            throw trouble ?? .withNode(error)
        }
    }

    /// Verifies a backup, and says what it is.
    private func read(_ source: @escaping BackupReader.Source) throws(CommandFailure) -> String {
        do throws(BackupError) {
            var reader = try BackupReader(source)
            while let records = try reader.next() {
                _ = records
                StandardError.writeProgress("vikdb backup: \(reader.keyCount) keys, \(reader.bytesRead >> 20) MiB")
            }
            return Self.summary(of: reader)
        } catch {
            throw CommandFailure("\(error)")
        }
    }

    private static func summary(of reader: borrowing BackupReader) -> String {
        "\(reader.keyCount) keys, \(reader.bytesRead) bytes, state at index \(reader.offer.index) of cluster "
            + "\(reader.header.clusterID), taken \(WallClock.text(ofSecond: reader.header.time))"
            + (reader.header.isStale ? ", perhaps not the newest" : "")
    }
}

/// Keeps a transfer to a rate, on average since it began.
private struct Pace {
    private let bytesPerSecond: Int?
    private let start = MonotonicClock.nanoseconds
    private var bytes = 0

    init(bytesPerSecond: Int?) {
        self.bytesPerSecond = bytesPerSecond
    }

    mutating func wait(after count: Int) {
        guard let bytesPerSecond else { return }
        bytes += count
        let due = UInt64(Double(bytes) / Double(bytesPerSecond) * 1e9)
        let passed = MonotonicClock.nanoseconds - start
        guard due > passed else { return }
        var pause = timespec(tv_sec: Int((due - passed) / 1_000_000_000), tv_nsec: Int((due - passed) % 1_000_000_000))
        nanosleep(&pause, nil)
    }
}

extension InputStream {
    /// The same, for a ``BackupReader``.
    func nextOfBackup() throws(BackupError) -> ByteBuffer {
        do throws(CommandFailure) {
            return try next()
        } catch {
            throw .storage(.incompatible(path: path, reason: error.sentence))
        }
    }
}
