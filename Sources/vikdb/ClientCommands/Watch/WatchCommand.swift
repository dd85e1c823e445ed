import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikCommandLine

/// `vikdb watch`: prints changes as they happen, or runs a command for each.
struct WatchCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Prints changes as they happen, or runs a command for each.",
        discussion: """
            Each change is one line of tab-separated fields: "put" or "delete", the key and, for a put, the value.

              vikdb watch jobs/
              vikdb watch -state config/ -- ./reload.sh
              vikdb watch -key leader -limit 1

            If a node stops, the watch resumes on another node without a gap. If the changes it needs are no longer \
            available, it exits with status 5 or, with -initial, prints "reset" followed by the current state.

            A command after -- runs once for each change, one at a time. It gets the value on standard input, and \
            VIKDB_EVENT (put, delete or reset), VIKDB_KEY and VIKDB_ID in its environment. If it fails, the watch \
            reports the error and continues with the next change, but exits with status 5 at its -limit. If it \
            cannot be started, as during a deployment, the watch waits until it can. An environment variable cannot \
            hold a zero byte, so a key with one is reported and skipped, unless you set -key-encoding. \
            SIGTERM, SIGINT and SIGHUP are passed on to a running command \
            and its descendants.

            With -state, each line is instead a JSON object of all watched keys and their values, and a command gets \
            that line on standard input. The first line is printed at once, even if there are no keys. Another follows \
            when the keys have changed and then stayed the same for 0.1 s, or after 1 s of continuous changes. A line \
            never shows only part of a transaction.

            With -state, a command that fails is run again after a pause that grows from 1 to 30 s, or as soon as the \
            keys change. No new state is delivered while the command runs, so the watch warns if it takes 10 s, or \
            half of -command-timeout. The watch exits with status 5 if the keys and values exceed 256 MiB, or if they \
            are not UTF-8 and you have chosen no encoding.
            """)

    /// With -state, a command that runs this long is reported.
    private static let slowCommandTime: Duration = .seconds(10)

    @Argument(help: "Watch only keys with this prefix.")
    var prefix: String?

    @Option(name: .both("key"), help: .value("key", "Watch only this key."))
    var key: String?

    @Flag(name: .both("initial"), help: "Start with the existing keys, reporting each as a put.")
    var initial = false

    @Flag(name: .both("state"), help: "Report the whole state of the keys instead of single changes.")
    var state: Bool = false

    @Option(
        name: .both("since"),
        help: .value(
            "version",
            "Resume after this version, which -output json prints as id. Use VERSION@CLUSTER, with the stream's "
                + "cluster id, to detect that the cluster was replaced.", default: "now"))
    var since: String?

    @Flag(name: .both("keys-only"), help: "Omit the values.")
    var keysOnly = false

    @Option(
        name: .both("limit"), help: .value("changes", "Exit after this many changes, or states.", default: "no limit"),
        transform: FlagValues.number(1...Int.max))
    var limit: Int?

    @Option(
        name: .both("command-timeout"),
        help: .value(
            "time", "Kill a command and its descendants after this long, which counts as a failure. From 100ms to 24h.",
            default: "no limit"),
        transform: FlagValues.duration(.milliseconds(100) ... .seconds(86_400)))
    var commandTimeout: Duration?

    @OptionGroup var keys: KeyFlags

    @Option(
        name: .both("output"),
        help: .value("text|json|raw|base64|hex", "Output format of the values; json prints the node's stream."))
    var output = OutputFormat.text

    @OptionGroup var cluster: ClusterFlags

    @Argument(parsing: .postTerminator, help: "A command to run for each change, or state.")
    var command: [String] = []

    var mayWaitMidLine: Bool { output == .raw || !command.isEmpty }

    func validate() throws {
        if prefix != nil, key != nil { throw ValidationError("give a prefix or -key, not both") }
        if key?.isEmpty == true { throw ValidationError("the key is empty") }
        if let since, UInt64(since.prefix { $0 != "@" }) == nil { throw ValidationError("-since is not a valid id") }
        if state, since != nil { throw ValidationError("-state always begins with the current state: omit -since") }
        if state, output == .raw { throw ValidationError("-state prints JSON: omit -output raw") }
        if commandTimeout != nil, command.isEmpty { throw ValidationError("-command-timeout needs a command after --") }
    }

    func run(_ db: VikClient) async throws {
        if state { try await watchState(db) } else { try await watchChanges(db) }
    }

    private func watchState(_ db: VikClient) async throws {
        if command.isEmpty { StandardOutput.endWithReader() }
        let warningTime = min(Self.slowCommandTime, commandTimeout.map { $0 / 2 } ?? Self.slowCommandTime)
        let hook = command.isEmpty ? nil : try makeHook(warningTime: warningTime)
        let format = StateFormat(keyEncoding: keys.keyEncoding, valueEncoding: keysOnly ? nil : output.encoding)
        try await StateWatch(format).run(try watch(db), hook: hook, limit: limit ?? .max)
    }

    private func watchChanges(_ db: VikClient) async throws {
        var handler: ChangeHandler?
        if command.isEmpty {
            StandardOutput.endWithReader()
            if keysOnly, output == .raw {
                StandardError.warn("watch", "-output raw prints only values, so with -keys-only nothing")
            }
        } else {
            if output != .text {
                StandardError.warn("watch", "-output has no effect: a command gets each value as it is")
            }
            handler = ChangeHandler(try makeHook(warningTime: nil), keys.keyEncoding)
        }
        var stream = WatchStream(
            try watch(db).events(initialState: initial), hasValues: !keysOnly, isResumed: since != nil,
            spoolsState: handler != nil)
        var left = limit ?? .max
        // Reading a flag takes as long as writing a line.
        let output: OutputFormat = output
        let keyEncoding: KeyEncoding = keys.keyEncoding
        do {
            while left > 0, let line = try await stream.next() {
                if output == .json, handler == nil {
                    try StandardOutput.write(line.json)
                    left -= line.events.count { $0.name != .reset }
                    continue
                }
                var text = ByteBuffer()
                for event in line.events where left > 0 {
                    if handler == nil {
                        Self.write(event, as: output, keyEncoding, to: &text)
                    } else {
                        try await handler?.run(for: event)
                    }
                    if event.name != .reset { left -= 1 }
                }
                if text.readableBytes > 0 { try StandardOutput.write(text) }
            }
        } catch let error as VikError where error.code == .gone {
            throw CommandFailure(
                "\(error.message); use -initial to start from the current state", status: ClusterStatus.rejected)
        }
        if let failures = handler?.failures, failures > 0 {
            throw CommandFailure("the command failed for \(failures) of the changes", status: ClusterStatus.rejected)
        }
    }

    private func makeHook(warningTime: Duration?) throws(CommandFailure) -> WatchHook {
        try WatchHook(Arguments.all.suffix(command.count), timeLimit: commandTimeout, warningTime: warningTime)
    }

    private func watch(_ db: VikClient) throws(CommandFailure) -> VikClient.Watch {
        let position = since.flatMap { VikClient.Position($0) }
        if since != nil, position == nil {
            throw CommandFailure("-since has an invalid cluster id after the @", status: ClusterStatus.rejected)
        }
        let bytes = try keys.keyEncoding.bytes(of: key ?? prefix ?? "")
        if key != nil { FolderHint.warn(aboutWatchOf: bytes) }
        let watch = key == nil ? db.watch(prefix: bytes, after: position) : db.watch(key: bytes, after: position)
        return keysOnly ? watch.keysOnly() : watch
    }

    private static func write(
        _ event: WatchEvent, as output: OutputFormat, _ keyEncoding: KeyEncoding, to text: inout ByteBuffer
    ) {
        if output == .raw {
            event.value?.withUnsafeBytes { _ = text.writeBytes($0) }
            return
        }
        text.writeString(event.name.rawValue)
        if let key = event.key {
            text.writeStaticString("\t")
            keyEncoding.write(key, to: &text)
        }
        if let value = event.value {
            text.writeStaticString("\t")
            output.encoding.write(value, to: &text)
        }
        text.writeStaticString("\n")
    }
}

/// Runs the command of `vikdb watch` for each change.
struct ChangeHandler {
    private static let retryPause: Duration = .milliseconds(200)

    private var hook: WatchHook
    private let keyEncoding: KeyEncoding
    /// The number of changes for which the command has failed.
    private(set) var failures: Int = 0

    init(_ hook: WatchHook, _ keyEncoding: KeyEncoding) {
        self.hook = hook
        self.keyEncoding = keyEncoding
    }

    /// Returns when the command has ended. A command that cannot be started yet is retried until it can.
    nonisolated(nonsending) mutating func run(for event: WatchEvent) async throws {
        // Without the key, or with a part of it, a script could act on the wrong thing.
        if let key = event.key, keyEncoding == .text, key.contains(0) {
            return StandardError.write(
                line: "vikdb watch: skipped \(keyEncoding.text(of: key)) at entry \(event.id), because VIKDB_KEY "
                    + "cannot hold a zero byte: use -key-encoding hex")
        }
        let key = event.key.map(environmentValue(of:))
        let input = event.value ?? Data()
        var isReported = false
        while true {
            switch try await hook.run(event: event.name.rawValue, id: event.id, key: key, input: input) {
            case .succeeded: return
            case .failed(let reason):
                failures += 1
                return StandardError.write(line: "vikdb watch: \(reason)")
            case .notStarted(let reason):
                if !isReported { StandardError.write(line: "vikdb watch: \(reason); retrying") }
                isReported = true
                try await Task.sleep(for: Self.retryPause)
            }
        }
    }

    /// The bytes of `VIKDB_KEY`. Unlike a printed key, a text key is not escaped.
    private func environmentValue(of key: Data) -> [UInt8] {
        if keyEncoding == .text { return Array(key) }
        return Array(keyEncoding.text(of: key).utf8)
    }
}
