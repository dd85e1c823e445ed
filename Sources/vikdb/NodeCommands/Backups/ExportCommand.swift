import ArgumentParser
import FoundationEssentials
import NIOCore
import VikClientCommands
import VikCommandLine
import VikGateway
import VikPlatform
import VikStoreTools
import VikWire

/// `vikdb export`: prints a backup as JSON Lines.
struct ExportCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "export",
        abstract: "Prints the keys and values of a backup or an archive as JSON Lines.",
        discussion: """
            Each line is {"key":"<base64>","value":"<base64>"}, plus "expires_in" for a key with a time to live or \
            "lease" for a key attached to a lease. That is the time left now, and 0 for a key that has expired since \
            the backup. To export a running cluster, pipe a backup into this command:

              vikdb backup - | vikdb export -
            """)

    @Argument(
        help: ArgumentHelp("The backup file, \"-\" for standard input, or an archive.", valueName: "file"),
        completion: .file(), transform: FlagValues.file)
    var file: String

    @OptionGroup var point: PointFlags

    @Option(name: .both("prefix"), help: .value("text", "Export only keys with this prefix."))
    var prefix: String?

    @Option(name: .both("key-encoding"), help: .value("text|base64|hex", "Encoding of -prefix."))
    var keyEncoding = KeyEncoding.text

    @Flag(
        name: .both("saved-ttls"),
        help: "Give each key the time that it had left in the backup, for a migration or to compare copies.")
    var keepsSavedTTLs: Bool = false

    func validate() throws {
        if prefix?.isEmpty == true { throw ValidationError("-prefix is empty; to export every key, leave it out") }
    }

    func execute() -> Int32 {
        CommandFailure.report(as: "export") { () throws(CommandFailure) in
            try StandardOutput.requireOpen()
            let prefix = Array(try keyEncoding.bytes(of: prefix ?? ""))
            let open: () throws(BackupError) -> BackupReader
            if let state = try point.state(in: file, for: "export")?.state {
                StandardError.clearProgress()
                open = state.backupReader
            } else {
                let input = try InputStream(file)
                open = { () throws(BackupError) in
                    try BackupReader { () throws(BackupError) in try input.nextOfBackup() }
                }
            }
            let output = try OutputStream("-")
            do {
                var reader = try open()
                // Both times are rounded down to seconds, and no key may expire early.
                let age: UInt64 = WallClock.now.duration(since: reader.header.time.adding(.seconds(1))).wholeSeconds
                let elapsed: ClusterDuration = keepsSavedTTLs ? .zero : .seconds(age)
                while let lines = try Self.nextLines(from: &reader, prefix: prefix, elapsed: elapsed) {
                    try ClusterStatus.local { () throws(CommandFailure) in try output.write(lines) }
                }
            } catch let failure as CommandFailure {
                throw failure
            } catch {
                throw CommandFailure("\(error)")
            }
        }
    }

    /// The lines for those keys of the backup's next chunk that have the prefix; nil at the end of the backup.
    private static func nextLines(from reader: inout BackupReader, prefix: [UInt8], elapsed: ClusterDuration)
        throws(BackupError) -> ByteBuffer?
    {
        var json = JSONWriter()
        let records = try reader.next { key, value, expiration in
            guard key.starts(with: prefix) else { return }
            json.beginObject()
            json.field("key", base64: Array(key).span)
            json.field("value", base64: Array(value).span)
            switch expiration {
            case .at, nil: break
            case .after(let left): json.writeExpiration(.after(left - min(left, elapsed)))
            case let lease?: json.writeExpiration(lease)
            }
            json.endObject()
            json.endLine()
        }
        return records == nil ? nil : json.bytes
    }
}
