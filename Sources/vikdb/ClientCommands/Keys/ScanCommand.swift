import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikCommandLine
import VikWire

/// `vikdb scan`: prints keys in order.
struct ScanCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "scan", abstract: "Lists keys and their values in byte order.",
        discussion: """
            Each line has a key, a tab and the value, with control characters escaped.

              vikdb scan -prefix users/
              vikdb scan -prefix config/ -separator /
              vikdb scan -start a -end b -keys-only

            -output json prints one object per key, with key and value in Base64, which vikdb import can read. With \
            -key-encoding base64 or hex, any printed key can be passed back to vikdb get or vikdb delete.

            -object prints a folder as one JSON object of text, with a line for each key, which vikdb sync and vikdb \
            import can read. It leaves out keys with a lease or a time to live.

            With -separator, the keys of each subfolder are listed as one line, which has only their common prefix. \
            In JSON it is {"prefix":"<base64>"}.
            """)

    @Option(name: .both("prefix"), help: .value("text", "List only keys with this prefix."))
    var prefix: String?

    @Option(
        name: .both("separator"),
        help: .value("text", "List one level, like a directory. This text, such as /, divides the levels."))
    var separator: String?

    @Option(name: .both("start"), help: .value("key", "Start of the range, inclusive.", default: "unbounded"))
    var start: String?

    @Option(name: .both("end"), help: .value("key", "End of the range, exclusive.", default: "unbounded"))
    var end: String?

    @Option(
        name: .both("limit"), help: .value("keys", "Maximum number of keys.", default: "all"),
        transform: FlagValues.number(1...Int.max))
    var limit: Int?

    @Flag(name: .both("reverse"), help: "List keys in descending order.")
    var reverse = false

    @Flag(name: .both("keys-only"), help: "Print keys without their values.")
    var keysOnly = false

    @Flag(name: .both("count"), help: "Print only the number of keys.")
    var count = false

    @Flag(
        name: .both("snapshot"),
        help:
            "Have a node keep the scan's state, so that it needs no history. A node serves four such scans at once.")
    var snapshot = false

    @Option(
        name: .both("pages"),
        help: .value(
            "latest", "Let each page show the latest writes. Such a scan may take longer than history reaches back.",
            default: "all pages show one state"))
    var pages: Pages?

    @Option(name: .both("at"), help: .point("List the keys as they were then."), transform: FlagValues.point)
    var at: VikClient.Point?

    @Flag(name: .both("stale"), help: "Allow stale reads, which need no majority.")
    var stale = false

    @Flag(name: .both("object"), help: "Print the folder that -prefix names as one JSON object.")
    var isObject: Bool = false

    @OptionGroup var keys: KeyFlags

    @Option(
        name: .both("output"), help: .value("text|json|raw|base64|hex", "Output format of the values."))
    var output = OutputFormat.text

    @OptionGroup var cluster: ClusterFlags

    enum Pages: String, CaseIterable, ExpressibleByArgument {
        case latest
    }

    private static let pageKeys = 1_000

    var mayWaitMidLine: Bool { output == .raw || isObject }

    func validate() throws {
        if count, limit != nil || keysOnly || reverse {
            throw ValidationError("-count cannot be combined with -limit, -keys-only or -reverse")
        }
        if prefix != nil, start != nil || end != nil {
            throw ValidationError("-prefix cannot be combined with -start or -end")
        }
        if pages != nil, snapshot || at != nil {
            throw ValidationError("-pages latest cannot be combined with -snapshot or -at")
        }
        // A sync with -delete would take part of a folder for all of it.
        if isObject, limit != nil || separator != nil || keysOnly || reverse || count || output != .text {
            throw ValidationError(
                "-object cannot be combined with -limit, -separator, -keys-only, -reverse, -count or -output")
        }
        if separator?.isEmpty == true { throw ValidationError("-separator is empty") }
    }

    func run(_ db: VikClient) async throws {
        let scan = try scan(db)
        if isObject { return try await printObject(scan) }
        if keysOnly, output.encoding != .text {
            StandardError.warn("scan", "-output encodes only values; use -key-encoding for keys")
        }
        if let separator { return try await list(scan, separatedBy: keys.keyEncoding.bytes(of: separator)) }
        if count { return try StandardOutput.write(line: "\(await scan.count())") }
        var left = limit ?? .max
        for try await page in scan.pageSize(min(left, Self.pageKeys)).pages where !page.isEmpty {
            try StandardOutput.write(text(of: page.prefix(left)))
            left -= page.count
            if left <= 0 { break }
        }
    }

    private func printObject(_ scan: VikClient.Scan) async throws {
        guard try keys.keyEncoding.bytes(of: prefix ?? "").last == SyncPlanner.separator else {
            throw CommandFailure("-object needs a -prefix that ends with a slash, as in config/", status: EX_USAGE)
        }
        var writer = FolderFileWriter()
        for try await page in scan.pages { try writer.write(page) }
        try writer.finish()
    }

    private func list(_ scan: VikClient.Scan, separatedBy separator: Data) async throws {
        if count { return try StandardOutput.write(line: "\(await scan.folders(separatedBy: separator).count())") }
        let maxItems = limit ?? .max
        let items = scan.pageSize(min(maxItems, Self.pageKeys)).folders(separatedBy: separator)
        for try await item in items.prefix(maxItems) {
            switch (item, output) {
            case (.entry(let entry), _): try StandardOutput.write(text(of: [entry]))
            case (.folder, .json):
                try StandardOutput.write(line: ["prefix": item.key.data.base64EncodedString()].jsonLine())
            case (.folder, .raw): if keysOnly { try StandardOutput.write(item.key.data) }
            case (.folder, _): try StandardOutput.write(line: keys.keyEncoding.text(of: item.key.data))
            }
        }
    }

    private func scan(_ db: VikClient) throws(CommandFailure) -> VikClient.Scan {
        let bytes = keys.keyEncoding.bytes(of:)
        let consistency: VikClient.Consistency = stale ? .stale : .linearizable
        var scan =
            if let prefix {
                db.scan(prefix: try bytes(prefix), consistency: consistency)
            } else {
                db.scan(from: try bytes(start ?? ""), to: try bytes(end ?? ""), consistency: consistency)
            }
        if keysOnly { scan = scan.keysOnly() }
        if reverse { scan = scan.descending() }
        // A point in history is a snapshot already.
        if let at { return scan.at(at) }
        if pages == .latest { return scan.latestPages() }
        return snapshot ? scan.snapshot() : scan
    }

    private func text(of entries: ArraySlice<VikClient.Entry>) -> ByteBuffer {
        // Reading a flag takes as long as writing a line.
        let output: OutputFormat = output
        let keyEncoding: KeyEncoding = keys.keyEncoding
        let keysOnly: Bool = keysOnly
        if output == .json { return Self.json(of: entries, keysOnly: keysOnly) }
        var text = ByteBuffer()
        for entry in entries {
            if output == .raw {
                (keysOnly ? entry.key : entry.value).data.withUnsafeBytes { _ = text.writeBytes($0) }
                continue
            }
            keyEncoding.write(entry.key.data, to: &text)
            if !keysOnly {
                text.writeStaticString("\t")
                output.encoding.write(entry.value.data, to: &text)
            }
            text.writeStaticString("\n")
        }
        return text
    }

    private static func json(of entries: ArraySlice<VikClient.Entry>, keysOnly: Bool) -> ByteBuffer {
        var json = JSONWriter()
        for entry in entries {
            json.beginObject()
            json.field("created", ifPresent: entry.history?.firstVersion)
            json.field("expires_in", ifPresent: entry.expiresIn?.components.seconds)
            json.field("key", data: entry.key.data)
            json.field("lease", ifPresent: entry.lease?.id)
            json.field("value", data: keysOnly ? nil : entry.value.data)
            json.field("version", entry.version)
            json.field("writes", ifPresent: entry.history?.writeCount)
            json.endObject()
            json.endLine()
        }
        return json.bytes
    }
}
