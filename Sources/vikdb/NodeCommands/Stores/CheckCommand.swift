import ArgumentParser
import Glibc
import VikClientCommands
import VikCommandLine
import VikPlatform
import VikStoreTools

/// `vikdb check`: verifies all files of a stopped node and reports what it found.
struct CheckCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Verifies all files of a stopped node without changing them.",
        discussion: """
            Pass the log directory, the table directory, or a directory that contains both. The default is ./data. To \
            check running nodes, use vikdb verify.

            The exit status is 0 if there is no damage, 1 if damage was found, 2 if nothing could be checked (for \
            example, because the node is running), and 74 if the report could not be printed.
            """)

    @Argument(
        help: ArgumentHelp("Directories of one node.", valueName: "directory"), completion: .directory,
        transform: FlagValues.directory)
    var directories: [String] = []

    @OptionGroup var named: StoreFlags

    @OptionGroup var format: JSONFlags

    func execute() -> Int32 {
        let fileSystem = PosixFileSystem()
        var store = named.store ?? StoreDirectories()
        do throws(StoreDirectoriesError) {
            let isGiven = named.store != nil || !directories.isEmpty
            for directory in isGiven ? directories : [DataDirectories.defaultParent] {
                try store.add(directory, fileSystem)
            }
        } catch {
            StandardError.write(line: "vikdb check: \(error)")
            return 2
        }
        do throws(StorageError) {
            let report = try StoreInspection.run(store, fileSystem: fileSystem) { percent in
                StandardError.writeProgress("vikdb check: \(percent)%")
            }
            StandardError.clearProgress()
            print(format.isJSON ? report.json : report.text)
            return report.isOK ? 0 : 1
        } catch {
            StandardError.write(line: "vikdb check: \(error)")
            return 2
        }
    }
}
