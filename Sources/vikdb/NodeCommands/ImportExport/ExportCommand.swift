import ArgumentParser
import FoundationEssentials
import NIOCore
import VikClientCommands
import VikCommandLine
import VikGateway
import VikStoreTools
import VikWire

/// `vikdb export`: prints a backup as JSON Lines.
struct ExportCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "export",
        abstract: "Prints the keys and values of a backup or an archive as JSON Lines.",
        discussion: """
            Each line is {"key":"<base64>","value":"<base64>"}, plus "expires_in" for a key with a time to live or \
            "lease" for a key attached to a lease. To export a running cluster, pipe a backup into this command:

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
                while let lines = try Self.nextLines(from: &reader, prefix: prefix) {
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
    private static func nextLines(from reader: inout BackupReader, prefix: [UInt8]) throws(BackupError) -> ByteBuffer? {
        var lines = ByteBuffer()
        let records = try reader.next { key, value, expiration in
            if key.starts(with: prefix) { PairLines.write(key: key, value: value, expiration, into: &lines) }
        }
        return records == nil ? nil : lines
    }
}

/// Key-value pairs as JSON lines, `{"key":"<base64>","value":"<base64>"}`. `vikdb export` writes this format.
/// `vikdb import` reads it, and also accepts the output of `vikdb scan -output json`.
package enum PairLines {
    package static func write(
        key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, _ expiration: Expiration? = nil,
        into buffer: inout ByteBuffer
    ) {
        // The writer takes the buffer over, so that appending does not copy it.
        var json = JSONWriter(appendingTo: exchange(&buffer, with: ByteBuffer()))
        json.beginObject()
        json.field("key", base64: Array(key).span)
        json.field("value", base64: Array(value).span)
        switch expiration {
        case .at, nil: break
        case let expiration?: json.writeExpiration(expiration)
        }
        json.endObject()
        json.endLine()
        buffer = json.bytes
    }
}
