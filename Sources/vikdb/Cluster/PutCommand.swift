import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikDB
import VikWire

/// `vikdb put`: stores a key.
struct PutCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "put", abstract: "Stores a key, and prints its new version.",
        discussion: """
            The value may also come from a file or, if it is "-", from standard input, as it is:

              vikdb put config -file config.json
              date | vikdb put now -
              printf - | vikdb put dash -      # the value "-" itself
              vikdb put leader me -if-absent || echo "somebody was faster"
              vikdb put session/7 ada -ttl 20m

            The exit status is 2 if a condition does not hold, and 3 if nobody knows whether the key is stored.
            """)

    @Argument(help: "The key.")
    var key: String

    @Argument(help: "Its value; \"-\" is standard input.")
    var value: String?

    @Option(
        name: .both("file"), help: .value("path", "Read the value from this file."), completion: .file(),
        transform: FlagValues.file)
    var file: String?

    @Option(
        name: .both("ttl"),
        help: .value("time", "Delete the key after this time, such as 30, 10m or 2h.", default: "never"),
        transform: FlagValues.duration(WireLimits.lifetimes))
    var ttl: UInt64?

    @Option(
        name: .both("lease"), help: .value("id", "Delete the key when this lease ends: see vikdb lease."),
        transform: FlagValues.number(1...Int.max))
    var lease: Int?

    @Flag(name: .both("keep-ttl"), help: "Delete the key when it would have been deleted anyway.")
    var keepsTTL = false

    @OptionGroup var condition: ConditionFlags
    @OptionGroup var repetition: RepetitionFlags
    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    private struct Body: Encodable {
        let value: Data
        var ttl: Double?
        var lease: Int?
        var keepTtl: Bool?
    }

    func validate() throws {
        guard (value == nil) != (file == nil) else {
            throw ValidationError(
                "expected either a value or -file; what begins with a dash goes after --, as in vikdb put key -- -5")
        }
        guard [ttl != nil, lease != nil, keepsTTL].count(where: { $0 }) <= 1 else {
            throw ValidationError("-ttl, -lease and -keep-ttl exclude each other")
        }
    }

    func run(_ client: ClusterClient) throws(CommandFailure) {
        var request = APIRequest(
            .put, try keys.path(of: key),
            json: Body(
                value: try content(), ttl: ttl.map { Double($0) / 1_000 }, lease: lease,
                keepTtl: keepsTTL ? true : nil))
        request.fields = condition.fields
        request.idempotencyKey = repetition.idempotencyKey
        try StandardOutput.write(line: "\(try client.ask(request, for: Written.self).version)")
    }

    private func content() throws(CommandFailure) -> Data {
        guard let file = value == "-" ? value : file else { return Data((value ?? "").utf8) }
        let content = try ClusterStatus.local { () throws(CommandFailure) in
            try InputStream(file).whole(limit: WireLimits.maxValueBytes)
        }
        guard let content else {
            throw CommandFailure(
                "the value is larger than a node takes (\(WireLimits.maxValueBytes) bytes)",
                status: ClusterStatus.refused)
        }
        return content.data
    }
}

/// The answer to a write.
struct Written: Decodable {
    /// The index of its log entry.
    let version: UInt64
}

/// For a script that runs a command again after an exit status of 3.
struct RepetitionFlags: ParsableArguments {
    @Option(
        name: .both("idempotency-key"),
        help: .value(
            "text", "However often a write with the same key is sent, it takes effect once.",
            default: "a new one each time"))
    var idempotencyKey: String?
}

/// What must hold of a key for a write to take effect.
struct ConditionFlags: ParsableArguments {
    @Option(
        name: .both("if-version"), help: .value("number", "Only if the key still has this version."),
        transform: FlagValues.number(1...Int.max))
    var version: Int?

    @Flag(name: .both("if-absent"), help: "Only if there is no such key.")
    var isAbsent = false

    @Flag(name: .both("if-exists"), help: "Only if there is such a key.")
    var exists = false

    func validate() throws {
        guard fields.count <= 1 else {
            throw ValidationError("-if-version, -if-absent and -if-exists exclude each other")
        }
    }

    /// As header fields of the request.
    var fields: [(name: String, value: String)] {
        var fields: [(name: String, value: String)] = []
        if let version { fields.append(("If-Match", "\"\(version)\"")) }
        if exists { fields.append(("If-Match", "*")) }
        if isAbsent { fields.append(("If-None-Match", "*")) }
        return fields
    }
}
