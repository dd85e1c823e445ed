import ArgumentParser
import Glibc
import NIOCore
import NIOPosix
import VikClient
import VikDB
import VikWire

/// `vikdb backup`: writes the state of a running cluster to a file, or verifies such a file.
struct BackupCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Saves a consistent backup of a running cluster.",
        discussion: """
            Any node can provide the backup, and keeps serving while it does. The request must come from the node's \
            own machine, go to its -admin-addr, or have an admin token. If a node refuses this machine or fails \
            partway, the backup restarts from the next of the -endpoints.

            The backup is verified as it is written, and the file appears only when it is complete. Use vikdb restore \
            to create a new cluster from it.

            The exit status is 1 if the backup fails or is invalid, and 2 if the command could not start.
            """)

    @Argument(
        help: ArgumentHelp("The backup file, or \"-\" for standard output.", valueName: "file"), completion: .file(),
        transform: FlagValues.file)
    var file: String

    @OptionGroup var cluster: ClusterFlags

    @Flag(name: .both("stale"), help: "Allow a stale backup, which needs no majority. The file is marked as stale.")
    var stale = false

    @Option(
        name: .both("rate"), help: .value("size", "Maximum transfer per second, such as 10MiB.", default: "no limit"),
        transform: FlagValues.size(64 << 10...1 << 40))
    var rate: Int?

    @Flag(name: .both("verify"), help: "Verify an existing backup file without contacting a node.")
    var verify = false

    func execute() -> Int32 {
        CommandFailure.report(as: "backup") { () throws(CommandFailure) in
            if verify { try verifyFile() } else { try write() }
        }
    }

    private func verifyFile() throws(CommandFailure) {
        if stale || rate != nil || cluster.endpoints != nil {
            StandardError.warn("backup", "-verify only reads the file, so -stale, -rate and -endpoints have no effect")
        }
        let input = try InputStream(file)
        print(try read { () throws(BackupError) in try input.nextOfBackup() })
    }

    /// Timeouts for the start of the response and for later pauses, used while there are other nodes to try. A node
    /// that is waiting for a majority gives up sooner.
    private static let patience: (atFirst: Duration, later: Duration) = (.seconds(6), .seconds(20))
    /// For the last node.
    private static let fullPatience = Duration.seconds(60)
    private static let connectLimit = WaitLimit(silence: .seconds(5))

    private enum Trouble: Error {
        /// Another node may succeed.
        case withNode(CommandFailure)
        /// No other node would.
        case final(CommandFailure)
    }

    /// Takes the backup from the first node that delivers a complete one. Nodes differ in their state, so each attempt
    /// starts with an empty file.
    private func write() throws(CommandFailure) {
        if isStandardOutput(file) { try StandardOutput.requireOpen() }
        let db = try cluster.client(for: "backup")
        let targets = db.endpoints
        var output = try OutputStream(file)
        for (number, target) in targets.enumerated() {
            let isLast = number == targets.count - 1
            var written = 0
            let summary: String
            do throws(Trouble) {
                summary = try read(from: target, db, hasTime: isLast) { piece throws(CommandFailure) in
                    try output.write(piece)
                    written += piece.readableBytes
                }
            } catch {
                switch error {
                case .withNode(let failure) where !isLast && (output.isHidden || written == 0):
                    StandardError.writeProgress("")
                    StandardError.write(
                        line: "vikdb backup: \(LogText.escaped(failure.sentence)); starting over with "
                            + "\(targets[number + 1])")
                    if written > 0 { output = try OutputStream(file) }
                    continue
                case .withNode(let failure), .final(let failure): throw failure
                }
            }
            try output.finish()
            StandardError.writeProgress("")
            if !isStandardOutput(file) { print(summary) }
            return
        }
    }

    /// Whether `file` is "-" or a name such as /dev/stdout, in which case nothing may be printed after the backup.
    private func isStandardOutput(_ file: String) -> Bool {
        var (named, output) = (stat(), stat())
        return file == "-"
            || stat(file, &named) == 0 && fstat(STDOUT_FILENO, &output) == 0
                && (named.st_dev, named.st_ino) == (output.st_dev, output.st_ino)
    }

    /// Streams a node's backup to `write`, verifying it along the way.
    ///
    /// - Parameter hasTime: whether to wait for the node's full timeout.
    /// - Returns: a summary of the backup.
    private func read(
        from target: APITarget, _ db: VikClient, hasTime: Bool,
        _ write: @escaping (ByteBuffer) throws(CommandFailure) -> Void
    ) throws(Trouble) -> String {
        let firstLimit = WaitLimit(silence: hasTime ? Self.fullPatience : Self.patience.atFirst)
        let laterLimit = WaitLimit(silence: hasTime ? Self.fullPatience : Self.patience.later)
        let node: NodeConnection
        let refusal: ByteBuffer?
        do {
            node = try Self.wait { try await db.connect(to: target, Self.connectLimit) }
        } catch {
            throw .withNode(CommandFailure("\(error)", status: 2))
        }
        do {
            let request = APIRequest(.get, "/cluster/backup" + (stale ? "?consistency=stale" : ""))
            refusal = try Self.wait {
                try await node.send(request, firstLimit).status == 200 ? nil : node.body(firstLimit)
            }
        } catch {
            throw .withNode(CommandFailure("\(error)"))
        }
        if let refusal {
            let reason = refusal.decoded(as: APIResponse.Refusal.self)?.error ?? String(buffer: refusal)
            let failure = CommandFailure("\(target) rejected the request: \(reason)", status: 2)
            // A token has the same rights at every node, whereas the next one may accept this machine's address.
            throw reason.hasPrefix("token \"") ? .final(failure) : .withNode(failure)
        }
        var pace = Pace(bytesPerSecond: rate)
        var trouble: Trouble?
        do throws(CommandFailure) {
            return try read { () throws(BackupError) in
                do {
                    let piece = try Self.wait { try await node.nextPiece(laterLimit) } ?? ByteBuffer()
                    do throws(CommandFailure) {
                        try write(piece)
                    } catch {
                        trouble = .final(error)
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

    /// This command blocks the main thread, because ``BackupReader`` pulls its input synchronously.
    private static func wait<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) throws -> Value {
        try ClusterFlags.eventLoops.next().makeFutureWithTask(body).wait()
    }

    /// Verifies a backup and returns its summary.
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
            + (reader.header.isStale ? ", possibly stale" : "")
    }
}

/// Limits the average rate of a transfer, measured from its start.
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
    /// ``next()`` with the error type that a ``BackupReader`` expects.
    func nextOfBackup() throws(BackupError) -> ByteBuffer {
        do throws(CommandFailure) {
            return try next()
        } catch {
            throw .storage(.incompatible(path: path, reason: error.sentence))
        }
    }
}
