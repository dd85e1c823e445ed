import ArgumentParser
import Glibc
import NIOCore
import VikClient
import VikDB
import VikWire

/// `vikdb backup`: writes the state of a running cluster to a file or an archive, or inspects either.
struct BackupCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Saves a backup of a running cluster, once or continuously.",
        usage: """
            vikdb backup <file>
            vikdb backup -follow <archive> [-interval <time>] [-full-every <time>] [-keep <time>]
            vikdb backup -list <archive>
            vikdb backup -verify <file or archive>
            """,
        discussion: """
            Any node can provide the backup, and keeps serving while it does. The request must come from the node's \
            own machine, go to its -admin-addr, or have a token with the right backup. If a node refuses this machine \
            or fails partway, the backup restarts from the next of the -endpoints, until -timeout has passed. The last \
            of them may be silent for as long as -timeout, or without that flag for a minute; the others for 20 \
            seconds. A transfer may take any time.

            The backup is verified as it is written, and the file appears only when it is complete. Use vikdb restore \
            to create a new cluster from it.

            With -follow, the command keeps copying every write to an archive: a directory, or rclone:REMOTE:PATH. It \
            retries whatever fails, and on SIGTERM stores what it has and exits. With rclone, a request fails once \
            its server has been silent for -timeout, or without that flag for a minute.

            The exit status is 1 if the backup fails or is invalid, 2 if the command could not start, and 3 if -verify \
            finds an archive intact but with gaps.
            """)

    @Argument(
        help: ArgumentHelp("The backup file, \"-\" for standard output, or an archive.", valueName: "file"),
        completion: .file(), transform: FlagValues.file)
    var file: String

    @OptionGroup var cluster: ClusterFlags

    @Flag(name: .both("stale"), help: "Allow a stale backup, which needs no majority. The file is marked as stale.")
    var stale = false

    @Option(
        name: .both("rate"),
        help: .value("size", "Maximum transfer of a full backup per second, such as 10MiB.", default: "no limit"),
        transform: FlagValues.size(64 << 10...1 << 40))
    var rate: Int?

    @Flag(name: .both("verify"), help: "Verify an existing backup file or archive without contacting a node.")
    var verify = false

    @OptionGroup var follow: FollowFlags

    @Flag(name: .both("list"), help: "List the periods that an archive can restore, and its gaps.")
    var list: Bool = false

    @Option(
        name: .both("output"),
        help: .value("text|json", "Format of -list: json has a line for each period."))
    var output: HistoryFlags.Format?

    @OptionGroup var origin: OriginFlag

    func validate() throws {
        guard [follow.isOn, list, verify].count(where: \.self) <= 1 else {
            throw ValidationError("expected only one of -follow, -list and -verify")
        }
        guard output == nil || list else { throw ValidationError("-output is for -list") }
        guard origin.prefix == nil || list || verify else { throw ValidationError("-from is for -list and -verify") }
        guard !follow.isOn || !stale else { throw ValidationError("an archive cannot be -stale") }
        guard follow.isOn || list || verify || !file.hasPrefix(ArchiveLocation.rclonePrefix) else {
            throw ValidationError("rclone is for archives: add -follow, or pipe \"vikdb backup -\" into rclone rcat")
        }
    }

    func execute() -> Int32 {
        CommandFailure.report(as: "backup") { () throws(CommandFailure) in
            if list || verify, stale || rate != nil || cluster.endpoints != nil {
                let flag = list ? "-list" : "-verify"
                StandardError.warn(
                    "backup", "\(flag) only reads the file, so -stale, -rate and -endpoints have no effect")
            }
            if follow.isOn {
                let source = ClusterSource(try cluster.client(for: "backup"), silence: longestSilence, rate: rate)
                try ArchiverProgram.run(from: source, to: try archive, options: follow.options)
            } else if list {
                try ArchiveInspection(try archive, origin).list(as: output ?? .text)
            } else if verify, ArchiveLocation.isArchive(file) {
                try ArchiveInspection(try archive, origin).verify()
            } else if verify {
                try verifyFile()
            } else {
                try write()
            }
        }
    }

    private var archive: ArchiveLocation {
        get throws(CommandFailure) { try ArchiveLocation(file, silence: longestSilence, isReadOnly: !follow.isOn) }
    }

    private var longestSilence: Duration { .milliseconds(max(cluster.timeout ?? 60_000, 3_000)) }

    private func verifyFile() throws(CommandFailure) {
        guard origin.prefix == nil else {
            throw CommandFailure("-from is for archives, but \(file) is a file", status: 2)
        }
        let input = try InputStream(file)
        print(try read { () throws(BackupError) in try input.nextOfBackup() })
    }

    /// Takes the backup from the first node that delivers a complete one. Nodes differ in their state, so each attempt
    /// starts with an empty file.
    private func write() throws(CommandFailure) {
        if isStandardOutput(file) { try StandardOutput.requireOpen() }
        let db = try cluster.client(for: "backup")
        let (targets, deadline) = (db.endpoints, ContinuousClock.now + db.timeout)
        let (longest, short) = (longestSilence, BackupDownload.shortSilence)
        var schedule = RetrySchedule(endpointCount: targets.count, deadline: deadline, triesEveryEndpoint: true)
        var output = try OutputStream(file)
        while true {
            let silence: BackupDownload.Silence =
                schedule.hasTriedOthers && !schedule.hasTriedAll || targets.count == 1
                ? (longest, longest) : (min(short.atFirst, longest), min(short.later, longest))
            var written = 0
            let summary: String
            do throws(BackupDownload.Failure) {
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
                    try? blockingWait { try await Task.sleep(until: min(.now + time, deadline)) }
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
        from target: APITarget, _ db: VikClient, _ silence: BackupDownload.Silence,
        _ write: @escaping (ByteBuffer) throws(CommandFailure) -> Void
    ) throws(BackupDownload.Failure) -> String {
        let download = try BackupDownload(from: target, db, silence, stale ? .stale : nil, rate: rate)
        var cause: BackupDownload.Failure?
        do throws(CommandFailure) {
            return try read { () throws(BackupError) in
                var piece: ByteBuffer?
                do throws(CommandFailure) {
                    let received = try download.next()
                    piece = received
                    try write(received)
                    return received
                } catch {
                    cause = piece == nil ? .temporary(error) : .final(error)
                    return ByteBuffer()
                }
            }
        } catch {
            throw cause ?? .temporary(error)
        }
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
