import ArgumentParser
import VikDB
import VikWire

/// `vikdb version`: prints the formats and protocol versions that this build supports.
struct VersionCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "version",
        abstract: "Prints the program, protocol and file format versions.",
        discussion: """
            A build reads every file format up to its own, and works with any build that shares one of its protocol \
            versions. A cluster's level is the protocol version that all members supported when the level was last \
            raised.
            """)

    @Flag(name: .both("json"), help: "Print a JSON object.")
    var json = false

    func execute() -> Int32 {
        let protocols = "\(Hello.oldestVersion)-\(Hello.currentVersion)"
        let formats = StoreFormats.current
        if json {
            let list = formats.map { "\"\($0.name)\":\($0.version)" }.joined(separator: ",")
            print("{\"version\":\"\(Program.version)\",\"protocol\":\"\(protocols)\",\"formats\":{\(list)}}")
        } else {
            print("vikdb \(Program.version)")
            print("protocol  \(protocols)")
            for format in formats {
                print("\(format.name)\(String(repeating: " ", count: 10 - format.name.count))\(format.version)")
            }
        }
        return 0
    }
}
