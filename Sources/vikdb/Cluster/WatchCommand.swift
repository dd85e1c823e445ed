import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikDB

/// `vikdb watch`: prints changes as they happen, or runs a command for each.
struct WatchCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Prints changes as they happen, or runs a command for each.",
        discussion: """
            Each change is one line of tab-separated fields: "put" or "delete", the key and, for a put, the value.

              vikdb watch jobs/
              vikdb watch -initial config/ -- ./reload.sh
              vikdb watch -key leader -limit 1

            If a node stops, the watch resumes on another node without a gap. If the changes it needs are no longer \
            available, it exits with status 5 or, with -initial, prints "reset" followed by the current state.

            A command after -- runs once for each change, one at a time. It gets the value on standard input, and \
            VIKDB_EVENT (put, delete or reset), VIKDB_KEY and VIKDB_ID in its environment. If it fails, the watch \
            reports the error and continues with the next change.
            """)

    @Argument(help: "Watch only keys with this prefix.")
    var prefix: String?

    @Option(name: .both("key"), help: .value("key", "Watch only this key."))
    var key: String?

    @Flag(name: .both("initial"), help: "Start with the existing keys, reporting each as a put.")
    var initial = false

    @Option(
        name: .both("since"),
        help: .value(
            "id",
            "Resume after this id, as printed by -output json. Use ID@CLUSTER, with the stream's cluster id, "
                + "to detect that the cluster was replaced.", default: "now"))
    var since: String?

    @Flag(name: .both("keys-only"), help: "Omit the values.")
    var keysOnly = false

    @Option(
        name: .both("limit"), help: .value("changes", "Exit after this many changes.", default: "no limit"),
        transform: FlagValues.number(1...Int.max))
    var limit: Int?

    @OptionGroup var keys: KeyFlags

    @Option(
        name: .both("output"),
        help: .value("text|json|raw|base64|hex", "Output format of the values; json prints the node's stream."))
    var output = OutputFormat.text

    @OptionGroup var cluster: ClusterFlags

    @Argument(parsing: .postTerminator, help: "A command to run for each change.")
    var command: [String] = []

    func validate() throws {
        if prefix != nil, key != nil { throw ValidationError("give a prefix or -key, not both") }
        if key?.isEmpty == true { throw ValidationError("the key is empty") }
        if let since, UInt64(since.prefix { $0 != "@" }) == nil { throw ValidationError("-since is not a valid id") }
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
                    "a key has a zero byte, which VIKDB_KEY cannot hold: use -key-encoding hex", status: EX_USAGE)
            }
            variables["VIKDB_KEY"] = keys.keyEncoding == .text ? key : Data(keys.keyEncoding.text(of: key).utf8)
        }
        let status = try Subprocess.run(command, variables, input: event.value ?? Data())
        if status != 0 {
            StandardError.write(
                line: "vikdb watch: \(LogText.escaped(command[0])) exited with status \(status) at entry \(event.id)")
        }
    }
}
