import ArgumentParser
import VikClientCommands
import VikCommandLine
import VikStoreTools
import VikWire

/// `vikdb version`: prints the formats and protocol versions that this build supports.
struct VersionCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "version",
        abstract: "Prints the program, protocol and file format versions.",
        discussion: """
            A build can read the files of all earlier builds, and can run in a cluster with the previous release. \
            The cluster level is the protocol version that a cluster uses. It rises once all members support a newer \
            one.
            """)

    @OptionGroup var format: JSONFlags

    private static let nameColumns: Int = 10

    func execute() -> Int32 {
        let protocols = "\(Hello.oldestVersion)-\(Hello.currentVersion)"
        let formats = StoreFormats.current
        if format.isJSON {
            let list = formats.map { "\"\($0.name)\":\($0.version)" }.joined(separator: ",")
            print("{\"version\":\"\(Release.version)\",\"protocol\":\"\(protocols)\",\"formats\":{\(list)}}")
        } else {
            print("vikdb \(Release.version)")
            print("protocol  \(protocols)")
            for file in formats {
                let padding = String(repeating: " ", count: Self.nameColumns - file.name.count)
                print("\(file.name)\(padding)\(file.version)")
            }
        }
        return 0
    }
}
