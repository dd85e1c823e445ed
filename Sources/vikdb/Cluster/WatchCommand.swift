import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikDB

/// `vikdb watch`: prints changes as they come, or runs a command for each.
struct WatchCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Prints changes as they come, or runs a command for each.",
        discussion: """
            Prints a line for each change: put or delete, a tab, the key, and for put another tab and the value. If a node \
            stops, it continues at another one without a gap. If changes were missed all the same, -initial prints reset and \
            then the present state; without -initial the command ends with status 5.

            What follows -- is run for each change, one after the other, with VIKDB_EVENT (put, delete or reset), \
            VIKDB_KEY and VIKDB_ID in its environment. The value is its standard input. If it fails, a message says so, \
            and the next change follows.

              vikdb watch jobs/
              vikdb watch -initial config/ -- ./reload.sh
              vikdb watch -key leader -limit 1
            """)

    @Argument(help: "Only keys that begin so.")
    var prefix: String?

    @Option(name: .both("key"), help: .value("key", "Only this key."))
    var key: String?

    @Flag(name: .both("initial"), help: "First the keys that there are, as if each were put now.")
    var initial = false

    @Option(
        name: .both("since"),
        help: .value(
            "id",
            "Begin after this entry, an id that -output json has shown. With @ and the cluster of its stream "
                + "behind it, another cluster is noticed.", default: "now"))
    var since: String?

    @Flag(name: .both("keys-only"), help: "Without values.")
    var keysOnly = false

    @Option(
        name: .both("limit"), help: .value("changes", "End after so many.", default: "never"),
        transform: FlagValues.number(1...Int.max))
    var limit: Int?

    @OptionGroup var keys: KeyFlags

    @Option(
        name: .both("output"),
        help: .value("text|json|raw|base64|hex", "How values are printed; json is what the node sends."))
    var output = OutputFormat.text

    @OptionGroup var cluster: ClusterFlags

    @Argument(parsing: .postTerminator, help: "A command to run for each change.")
    var command: [String] = []

    func validate() throws {
        if prefix != nil, key != nil { throw ValidationError("give a prefix or -key, not both") }
        if key?.isEmpty == true { throw ValidationError("the key is empty") }
        if let since, UInt64(since.prefix { $0 != "@" }) == nil { throw ValidationError("-since is no id") }
    }

    func execute() -> Int32 {
        CommandFailure.report(as: "watch") { () throws(CommandFailure) in
            if command.isEmpty { StandardOutput.endWithReader() } else { Subprocess.endWithThis() }
            let (targets, trust) = try cluster.nodes()
            var stream = try WatchStream(
                targets, trust, filter: try filter(), since: since, wantsState: initial,
                isStateKept: !command.isEmpty,
                timeout: .seconds(cluster.timeout))
            var count = 0
            while count < limit ?? .max {
                let line = try stream.next()
                if output == .json, command.isEmpty {
                    try StandardOutput.write(Data(line.text.readableBytesView))
                    count += line.events.count { $0.name != .reset }
                    continue
                }
                for event in line.events where count < limit ?? .max {
                    if command.isEmpty { try StandardOutput.write(text(of: event)) } else { try run(for: event) }
                    count += event.name == .reset ? 0 : 1
                }
            }
        }
    }

    private func filter() throws(CommandFailure) -> String {
        var parameters = "encoding=base64"
        if let prefix { parameters += "&prefix=\(try keys.keyEncoding.bytes(of: prefix).urlSafeBase64)" }
        if let key { parameters += "&key=\(try keys.keyEncoding.bytes(of: key).urlSafeBase64)" }
        return parameters + (keysOnly ? "&keys_only=true" : "")
    }

    private func text(of event: WatchEvent) -> Data {
        if output == .raw { return event.value ?? Data() }
        var text = Data(event.name.rawValue.utf8)
        if let key = event.key {
            text.append(UInt8(ascii: "\t"))
            keys.keyEncoding.write(Array(key), to: &text)
        }
        if let value = event.value {
            text.append(UInt8(ascii: "\t"))
            output.encoding.write(Array(value), to: &text)
        }
        text.append(UInt8(ascii: "\n"))
        return text
    }

    private func run(for event: WatchEvent) throws(CommandFailure) {
        var variables = ["VIKDB_EVENT": Data(event.name.rawValue.utf8), "VIKDB_ID": Data("\(event.id)".utf8)]
        if let key = event.key {
            guard keys.keyEncoding != .text || !key.contains(0) else {
                throw CommandFailure(
                    "a key has a zero byte, which no environment can hold: use -key-encoding hex", status: EX_USAGE)
            }
            variables["VIKDB_KEY"] = keys.keyEncoding == .text ? key : Data(keys.keyEncoding.text(of: key).utf8)
        }
        let status = try Subprocess.run(command, variables, input: event.value ?? Data())
        if status != 0 {
            StandardError.write(
                line: "vikdb watch: \(LogText.escaped(command[0])) ended with status \(status) at entry \(event.id)")
        }
    }
}
