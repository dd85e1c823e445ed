import ArgumentParser
import Glibc
import NIOCore
import VikClient
import VikClientCommands
import VikCommandLine
import VikPlatform
import VikService
import VikStoreTools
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
            or fails partway, the backup restarts from the next of the -endpoints, until -timeout has passed. The \
            command gives up on a node that sends nothing for 20 seconds. It waits longer for the last of the \
            -endpoints: for a minute, or for -timeout if you give that flag. There is no time limit while data keeps \
            arriving.

            The backup is verified as it is written, and the file appears only when it is complete. It replaces only \
            an earlier backup of the same cluster. Use vikdb restore to create a new cluster from it.

            With -follow, the command keeps copying every write to an archive: a directory, or rclone:REMOTE:PATH. It \
            retries whatever fails, and on SIGTERM stores what it has and exits. With rclone, a request fails if the \
            storage server is silent for a minute, or for -timeout if you give that flag.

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
        guard origin.prefix == nil || onlyReads else { throw ValidationError("-from is for -list and -verify") }
        guard !follow.isOn || !stale else { throw ValidationError("an archive cannot be -stale") }
        let writesOneFile = !follow.isOn && !onlyReads
        if writesOneFile, file.hasPrefix(ArchiveLocation.rclonePrefix) {
            throw ValidationError("rclone is for archives: add -follow, or pipe \"vikdb backup -\" into rclone rcat")
        }
    }

    func execute() -> Int32 {
        CommandFailure.report(as: "backup") { () throws(CommandFailure) in
            let hasDownloadFlags = stale || rate != nil || cluster.endpoints != nil
            if onlyReads, hasDownloadFlags {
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

    /// Whether the command inspects an existing file or archive, and contacts no node.
    private var onlyReads: Bool { list || verify }

    /// How long a node or rclone's server may be silent. As in other commands, it gets 3 seconds however short
    /// `-timeout` is.
    private var longestSilence: Duration {
        let timeout = cluster.timeout ?? .seconds(60)
        return max(timeout, .seconds(3))
    }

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
        let targets = db.endpoints
        let deadline = ContinuousClock.now + db.timeout
        var schedule = RetrySchedule(endpointCount: targets.count, deadline: deadline, triesEveryEndpoint: true)
        var output = try OutputStream(file)
        let replaced: BackupSummary? = output.isHidden ? try existingBackup() : nil
        while true {
            let silence = allowedSilence(in: schedule, endpointCount: targets.count)
            var written = 0
            let summary: BackupSummary
            do throws(BackupDownload.Failure) {
                summary = try read(from: targets[schedule.position], db, silence) { piece throws(CommandFailure) in
                    try output.write(piece)
                    written += piece.readableBytes
                }
            } catch {
                let step: RetrySchedule.Step
                switch error {
                case .temporary: step = schedule.fail(at: .now, isTemporary: true)
                case .rejected: step = schedule.fail(at: .now, isTemporary: false)
                case .final: step = .giveUp
                }
                // What has been written to a pipe cannot be taken back.
                let canStartOver = output.isHidden || written == 0
                guard step != .giveUp, canStartOver else { throw error.cause }
                StandardError.clearProgress()
                // Only the failures of the first round are reported.
                if schedule.failures <= targets.count {
                    let next =
                        step == .retry ? "starting over with \(targets[schedule.position])" : "retrying until -timeout"
                    StandardError.write(line: "vikdb backup: \(LogText.escaped(error.cause.sentence)); \(next)")
                }
                if written > 0 { output = try OutputStream(file) }
                if case .pause(let time) = step {
                    let end = min(ContinuousClock.now + time, deadline)
                    try? blockingWait { try await Task.sleep(until: end) }
                }
                continue
            }
            if let replaced, !summary.supersedes(replaced) {
                throw CommandFailure(
                    "\(file) is a backup of another cluster, or of a later state, so it was not replaced: choose "
                        + "another name, or move that file", status: 2)
            }
            try output.finish()
            StandardError.clearProgress()
            if !isStandardOutput(file) { print(summary) }
            return
        }
    }

    /// The start of the backup that the new one would replace; nil if the file is missing or empty.
    private func existingBackup() throws(CommandFailure) -> BackupSummary? {
        var status = stat()
        guard stat(file, &status) == 0, status.st_size > 0 else { return nil }
        let input = try InputStream(file)
        do throws(BackupError) {
            return BackupSummary(try BackupReader { () throws(BackupError) in try input.nextOfBackup() })
        } catch {
            throw CommandFailure(
                "\(file) exists and is not a readable backup, so it was not replaced: choose another name, or move "
                    + "that file", status: 2)
        }
    }

    /// How long the node of the current attempt may be silent. The command waits long only if it has no other node to
    /// try: for its only one, or for the last one of the first round.
    private func allowedSilence(in schedule: RetrySchedule, endpointCount: Int) -> BackupDownload.Silence {
        let longest = longestSilence
        let isLastOfFirstRound = schedule.hasTriedOthers && !schedule.hasTriedAll
        if endpointCount == 1 || isLastOfFirstRound { return (atFirst: longest, later: longest) }
        let short = BackupDownload.shortSilence
        return (atFirst: min(short.atFirst, longest), later: min(short.later, longest))
    }

    /// Whether `file` is "-" or a name such as /dev/stdout, in which case nothing may be printed after the backup.
    private func isStandardOutput(_ file: String) -> Bool {
        if file == "-" { return true }
        var named = stat()
        var output = stat()
        guard stat(file, &named) == 0, fstat(STDOUT_FILENO, &output) == 0 else { return false }
        return named.st_dev == output.st_dev && named.st_ino == output.st_ino
    }

    /// Streams a node's backup to `write`, verifying it along the way.
    ///
    /// - Returns: a summary of the backup.
    private func read(
        from target: APITarget, _ db: VikClient, _ silence: BackupDownload.Silence,
        _ write: @escaping (ByteBuffer) throws(CommandFailure) -> Void
    ) throws(BackupDownload.Failure) -> BackupSummary {
        let download = try BackupDownload(from: target, db, silence, stale ? .stale : nil, rate: rate)
        // The reader cannot carry these errors. It sees the input end early instead, and fails for that reason.
        var cause: BackupDownload.Failure?
        do throws(CommandFailure) {
            return try read { () throws(BackupError) in
                var isDownloaded = false
                do throws(CommandFailure) {
                    let piece = try download.next()
                    isDownloaded = true
                    try write(piece)
                    return piece
                } catch {
                    cause = isDownloaded ? .final(error) : .temporary(error)
                    return ByteBuffer()
                }
            }
        } catch {
            throw cause ?? .temporary(error)
        }
    }

    /// Verifies a backup and returns its summary.
    private func read(_ source: @escaping BackupReader.Source) throws(CommandFailure) -> BackupSummary {
        do throws(BackupError) {
            var reader = try BackupReader(source)
            while try reader.next() != nil {
                StandardError.writeProgress("vikdb backup: \(reader.keyCount) keys, \(reader.bytesRead >> 20) MiB")
            }
            return BackupSummary(reader)
        } catch {
            throw CommandFailure("\(error)")
        }
    }
}

/// What a ``BackupReader`` has read so far.
private struct BackupSummary: CustomStringConvertible {
    private let header: BackupHeader
    private let index: LogIndex
    private let keyCount: UInt64
    private let bytes: UInt64

    init(_ reader: borrowing BackupReader) {
        header = reader.header
        index = reader.offer.index
        keyCount = reader.keyCount
        bytes = reader.bytesRead
    }

    var description: String {
        "\(keyCount) keys, \(bytes) bytes, state at index \(index) of cluster \(header.clusterID), taken "
            + WallClock.text(of: header.time) + (header.isStale ? ", possibly stale" : "")
    }

    /// A node that has lost its data founds a new cluster, whose empty state must not replace the last good backup.
    func supersedes(_ other: BackupSummary) -> Bool {
        header.clusterID == other.header.clusterID && index >= other.index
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
