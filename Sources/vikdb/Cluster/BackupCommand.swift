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
            partway, the backup restarts from the next of the -endpoints, until -timeout has passed. The last of \
            them may be silent for as long as -timeout, or without that flag for a minute; the others for 20 seconds. \
            A transfer may take any time.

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

    /// How long a node may be silent: before its response begins, and later.
    private typealias Silence = (atFirst: Duration, later: Duration)

    /// For a node that is not the last to try. One that is waiting for a majority responds sooner.
    private static let shortSilence: Silence = (.seconds(6), .seconds(20))
    private static let maxConnectTime = Duration.seconds(5)

    private enum AttemptError: Error {
        /// Any node may succeed, and this one later.
        case temporary(CommandFailure)
        /// Another node may succeed.
        case rejected(CommandFailure)
        /// No node would.
        case final(CommandFailure)
    }

    /// Takes the backup from the first node that delivers a complete one. Nodes differ in their state, so each attempt
    /// starts with an empty file.
    private func write() throws(CommandFailure) {
        if isStandardOutput(file) { try StandardOutput.requireOpen() }
        let db = try cluster.client(for: "backup")
        let (targets, deadline) = (db.endpoints, ContinuousClock.now + db.timeout)
        let longest = Duration.milliseconds(max(cluster.timeout ?? 60_000, 3_000))
        var schedule = RetrySchedule(endpointCount: targets.count, deadline: deadline, triesEveryEndpoint: true)
        var output = try OutputStream(file)
        while true {
            let silence: Silence =
                schedule.hasTriedOthers && !schedule.hasTriedAll || targets.count == 1
                ? (longest, longest) : (min(Self.shortSilence.atFirst, longest), min(Self.shortSilence.later, longest))
            var written = 0
            let summary: String
            do throws(AttemptError) {
                summary = try read(from: targets[schedule.position], db, silence) { piece throws(CommandFailure) in
                    try output.write(piece)
                    written += piece.readableBytes
                }
            } catch {
                let (failure, isTemporary): (CommandFailure, Bool) =
                    switch error {
                    case .temporary(let failure): (failure, true)
                    case .rejected(let failure): (failure, false)
                    case .final(let failure): throw failure
                    }
                let step = schedule.fail(at: .now, isTemporary: isTemporary)
                guard step != .giveUp, output.isHidden || written == 0 else { throw failure }
                StandardError.writeProgress("")
                if schedule.failures <= targets.count {
                    let next =
                        step == .retry ? "starting over with \(targets[schedule.position])" : "retrying until -timeout"
                    StandardError.write(line: "vikdb backup: \(LogText.escaped(failure.sentence)); \(next)")
                }
                if written > 0 { output = try OutputStream(file) }
                if case .pause(let time) = step {
                    try? Self.wait { try await Task.sleep(until: min(.now + time, deadline)) }
                }
                continue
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
    /// - Returns: a summary of the backup.
    private func read(
        from target: APITarget, _ db: VikClient, _ silence: Silence,
        _ write: @escaping (ByteBuffer) throws(CommandFailure) -> Void
    ) throws(AttemptError) -> String {
        let (firstLimit, laterLimit) = (WaitLimit(silence: silence.atFirst), WaitLimit(silence: silence.later))
        let connectLimit = WaitLimit(silence: min(silence.atFirst, Self.maxConnectTime))
        let node: NodeConnection
        let refusal: (status: UInt, body: ByteBuffer)?
        do {
            node = try Self.wait { try await db.connect(to: target, connectLimit) }
        } catch {
            throw .temporary(CommandFailure("\(error)", status: 2))
        }
        do {
            let request = APIRequest(.get, "/cluster/backup" + (stale ? "?consistency=stale" : ""))
            refusal = try Self.wait {
                let status = UInt(try await node.send(request, firstLimit).status)
                return status == 200 ? nil : (status, try await node.body(firstLimit))
            }
        } catch {
            throw .temporary(CommandFailure("\(error)"))
        }
        if let (status, body) = refusal {
            let reason = body.decoded(as: APIResponse.Refusal.self)?.error ?? String(buffer: body)
            let failure = CommandFailure("\(target) rejected the request: \(reason)", status: 2)
            if status == 429 || 502...504 ~= status { throw .temporary(failure) }
            // A token has the same rights at every node, whereas the next one may accept this machine's address.
            throw reason.hasPrefix("token \"") ? .final(failure) : .rejected(failure)
        }
        var pace = Pace(bytesPerSecond: rate)
        var cause: AttemptError?
        do throws(CommandFailure) {
            return try read { () throws(BackupError) in
                do {
                    let piece = try Self.wait { try await node.nextPiece(laterLimit) } ?? ByteBuffer()
                    do throws(CommandFailure) {
                        try write(piece)
                    } catch {
                        cause = .final(error)
                        return ByteBuffer()
                    }
                    pace.wait(after: piece.readableBytes)
                    return piece
                } catch {
                    cause = .temporary(CommandFailure("\(error)"))
                    return ByteBuffer()
                }
            }
        } catch {
            throw cause ?? .temporary(error)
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
            + "\(reader.header.clusterID), taken \(WallClock.text(of: reader.header.time))"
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
