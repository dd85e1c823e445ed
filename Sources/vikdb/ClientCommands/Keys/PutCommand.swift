import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikCommandLine
import VikWire

/// `vikdb put`: stores a key.
struct PutCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "put", abstract: "Sets the value of a key and prints its new version.",
        discussion: """
            The value comes from the command line, a file or standard input, and is stored byte for byte:

              vikdb put config -file config.json
              date | vikdb put now -
              printf - | vikdb put dash -      # the value "-" itself
              vikdb put leader me -if-absent || echo "already taken"
              vikdb put session/7 ada -ttl 20m

            The exit status is 2 if a condition fails, and 3 if the write may or may not have taken effect.
            """)

    @Argument(help: "The key to write.")
    var key: String

    @Argument(help: "The value, or \"-\" for standard input.")
    var value: String?

    @Option(
        name: .both("file"), help: .value("path", "Read the value from this file."), completion: .file(),
        transform: FlagValues.file)
    var file: String?

    @Option(
        name: .both("ttl"),
        help: .time(
            "Delete the key after this time, such as 30, 10m or 2h.", in: FlagValues.lifetimes, default: "never"),
        transform: FlagValues.duration(FlagValues.lifetimes))
    var ttl: Duration?

    @Option(
        name: .both("lease"), help: .value("id", "Delete the key when this lease ends (see vikdb lease)."),
        transform: FlagValues.number(1...Int.max))
    var lease: Int?

    @Flag(name: .both("keep-ttl"), help: "Keep the key's current expiry time or lease.")
    var keepsTTL = false

    @OptionGroup var condition: ConditionFlags
    @OptionGroup var repetition: RepetitionFlags
    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    func validate() throws {
        guard (value == nil) != (file == nil) else {
            throw ValidationError(
                "expected either a value or -file; a leading dash needs -- before it, as in vikdb put key -- -5")
        }
        guard [ttl != nil, lease != nil, keepsTTL].count(where: { $0 }) <= 1 else {
            throw ValidationError("-ttl, -lease and -keep-ttl are mutually exclusive")
        }
    }

    func run(_ db: VikClient) async throws {
        let version = try await repetition.apply(to: db, for: "put")
            .put(keys.key(key), content(), expires: expiry, if: condition.preconditions.first)
        try StandardOutput.write(line: "\(version)")
    }

    private var expiry: VikClient.Expiry {
        if let ttl { return .after(ttl) }
        if let lease { return .with(VikClient.Lease(id: UInt64(lease))) }
        return keepsTTL ? .unchanged : .never
    }

    private func content() throws(CommandFailure) -> Data {
        if let value, value != "-" { return Data(value.utf8) }
        let file = file ?? "-"
        let input: InputStream = try ClusterStatus.local { () throws(CommandFailure) in
            try InputStream(file, secretOf: "-file")
        }
        let content = try ClusterStatus.local { () throws(CommandFailure) in
            try input.whole(limit: WireLimits.maxValueBytes)
        }
        guard let content else {
            throw CommandFailure(
                "the value exceeds the maximum size (\(WireLimits.maxValueBytes) bytes)",
                status: ClusterStatus.rejected)
        }
        // That is all that a failed command leaves in a pipe.
        guard content.readableBytes > 0 || file == "/dev/null" || (file != "-" && input.isRegularFile) else {
            throw CommandFailure(
                "\(input.path) is empty, so nothing was stored; for an empty value, use: vikdb put KEY ''",
                status: ClusterStatus.rejected)
        }
        return content.data
    }
}

/// Lets a script safely retry a command after exit status 3.
struct RepetitionFlags: ParsableArguments {
    @Option(
        name: .both("idempotency-key"),
        help: .value(
            "text", "Makes retries safe: a write takes effect only once per idempotency key.",
            default: "a new one per run"))
    var idempotencyKey: String?

    /// - Parameter command: the name that a warning starts with.
    func apply(to db: VikClient, for command: String) -> VikClient {
        guard let idempotencyKey else { return db }
        return db.withIdempotencyKey(idempotencyKey) {
            StandardError.warn(command, "this is a replay of the first attempt with this idempotency key")
        }
    }
}

/// The condition that a key must meet for a write to take effect.
struct ConditionFlags: ParsableArguments {
    @Option(
        name: .both("if-version"), help: .value("number", "Fail unless the key has this version."),
        transform: FlagValues.number(1...Int.max))
    var version: Int?

    @Flag(name: .both("if-absent"), help: "Fail if the key exists.")
    var isAbsent = false

    @Flag(name: .both("if-exists"), help: "Fail unless the key exists.")
    var exists = false

    func validate() throws {
        guard preconditions.count <= 1 else {
            throw ValidationError("-if-version, -if-absent and -if-exists are mutually exclusive")
        }
    }

    /// At most one, once validated.
    var preconditions: [VikClient.Precondition] {
        var preconditions: [VikClient.Precondition] = []
        if let version { preconditions.append(.version(UInt64(version))) }
        if exists { preconditions.append(.exists) }
        if isAbsent { preconditions.append(.absent) }
        return preconditions
    }
}
