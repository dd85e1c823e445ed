import ArgumentParser
import VikClientCommands
import VikCommandLine
import VikPlatform
import VikStoreTools

/// `vikdb dump`: prints a store file as text.
struct DumpCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "dump",
        abstract: "Prints a store file or a backup as text.",
        discussion: """
            The file can be a table, log segment, hard state, manifest, CURRENT, store-id or backup; its type is \
            detected from its contents. No lock is taken, so a file that a running node is writing may look torn.

            The exit status is 1 if the file is damaged (everything readable is printed first), 2 if it cannot be read \
            or is not a store file, and 74 if the output could not be written.
            """)

    @Argument(
        help: ArgumentHelp("The file to print.", valueName: "file"), completion: .file(), transform: FlagValues.file)
    var file: String

    @Option(
        name: .both("limit"),
        help: .value(
            "items", "Maximum number of items to print per list: keys, blocks, entries, records.", default: "all"),
        transform: FlagValues.number(0...Int.max))
    var limit: Int?

    @Option(
        number: "max-bytes", in: 0...1 << 30, valueName: "bytes",
        help: "Maximum number of bytes to print per key and value.")
    var maxBytes: Int = 64

    func execute() -> Int32 {
        do throws(StorageError) {
            let limits = FileDump.Limits(items: limit, bytes: maxBytes)
            if try FileDump.run(file, fileSystem: PosixFileSystem(), limits: limits, out: { print($0) }) { return 0 }
            StandardError.write(line: "vikdb dump: \(file) is not a VikDB store file")
            return 2
        } catch {
            StandardError.write(line: "vikdb dump: \(error)")
            if case .io = error { return 2 }
            return 1
        }
    }
}
