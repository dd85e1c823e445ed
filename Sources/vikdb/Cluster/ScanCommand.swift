import ArgumentParser
import FoundationEssentials
import VikClient
import VikDB

/// `vikdb scan`: prints keys in order.
struct ScanCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "scan", abstract: "Lists keys and their values in byte order.",
        discussion: """
            Each line has a key, a tab and the value, with control characters escaped.

              vikdb scan -prefix users/
              vikdb scan -start a -end b -keys-only

            -output json prints one object per key, with key and value in Base64, which vikdb import can read. With \
            -key-encoding base64 or hex, any printed key can be passed back to vikdb get or vikdb delete.
            """)

    @Option(name: .both("prefix"), help: .value("text", "List only keys with this prefix."))
    var prefix: String?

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
            "Read the whole range from one consistent snapshot. A node keeps only a few of these, and only briefly.")
    var snapshot = false

    @Flag(name: .both("stale"), help: "Allow stale reads, which need no majority.")
    var stale = false

    @OptionGroup var keys: KeyFlags

    @Option(
        name: .both("output"), help: .value("text|json|raw|base64|hex", "Output format of the values."))
    var output = OutputFormat.text

    @OptionGroup var cluster: ClusterFlags

    private static let pageKeys = 1_000

    /// One line of JSON output.
    private struct Line: Encodable {
        let key: Data
        let value: Data?
        let version: UInt64
        let expiresIn: UInt64?
        let lease: UInt64?

        init(_ item: RangeAnswer.Item) {
            key = Data(item.key)
            value = item.value.map { Data($0) }
            version = item.version
            expiresIn = item.expiresIn
            lease = item.lease
        }
    }

    func validate() throws {
        if count, limit != nil || keysOnly || reverse {
            throw ValidationError("-count cannot be combined with -limit, -keys-only or -reverse")
        }
        if prefix != nil, start != nil || end != nil {
            throw ValidationError("-prefix cannot be combined with -start or -end")
        }
    }

    func run(_ client: ClusterClient) throws(CommandFailure) {
        var path: String? = try firstPath()
        var (found, counted) = (0, UInt64(0))
        while let part = path {
            guard let page = RangeAnswer(try client.ask(APIRequest(.get, part))) else {
                throw ClusterClient.unexpectedAnswer
            }
            let items = page.items.prefix((limit ?? .max) - found)
            found += items.count
            let (sum, isTooLarge) = counted.addingReportingOverflow(page.count)
            guard !isTooLarge else { throw ClusterClient.unexpectedAnswer }
            counted = sum
            if !items.isEmpty { try StandardOutput.write(try text(of: items)) }
            path = found < limit ?? .max ? page.nextPath : nil
        }
        if count { try StandardOutput.write(line: "\(counted)") }
    }

    private func firstPath() throws(CommandFailure) -> String {
        var parameters = ["encoding=base64"]
        for (name, text) in [("prefix", prefix), ("start", start), ("end", end)] {
            guard let text else { continue }
            parameters.append("\(name)=\(try keys.keyEncoding.bytes(of: text).urlSafeBase64)")
        }
        if count {
            parameters.append("count_only=true")
        } else {
            parameters.append("limit=\(min(limit ?? Self.pageKeys, Self.pageKeys))")
            if keysOnly { parameters.append("keys_only=true") }
        }
        if reverse { parameters.append("order=desc") }
        if snapshot { parameters.append("snapshot=true") }
        if stale { parameters.append("consistency=stale") }
        return "/kv/range?" + parameters.joined(separator: "&")
    }

    private func text(of items: ArraySlice<RangeAnswer.Item>) throws(CommandFailure) -> Data {
        var text = Data()
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.keyEncodingStrategy = .convertToSnakeCase
        for item in items {
            switch output {
            case .json: text.append(try! encoder.encode(Line(item)))
            case .raw:
                text.append(contentsOf: item.value ?? item.key)
                continue
            case .text, .base64, .hex:
                keys.keyEncoding.write(item.key, to: &text)
                guard let value = item.value else { break }
                text.append(UInt8(ascii: "\t"))
                output.encoding.write(value, to: &text)
            }
            text.append(UInt8(ascii: "\n"))
        }
        return text
    }
}
