import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient
import VikCommandLine
import VikPlatform
import VikWire

/// `vikdb register`: keeps a key for as long as it runs and a service is healthy.
struct RegisterCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "register", abstract: "Keeps a service's key for as long as its health check passes.",
        discussion: """
              vikdb register services/web/1 10.0.0.7:80 -check 'curl -fsS http://10.0.0.7/health'

            The key is attached to a lease, which is renewed three times per -ttl. Watchers do not see those renewals. \
            When the command starts, it replaces an earlier registration, but not a permanent key. Later it stores the \
            key again only if the key has disappeared.

            During an outage of the cluster, the command keeps running and the key stays. The command warns once the \
            outage has lasted for -timeout. The command needs the rights read and write. If it is rejected before its \
            first write, it exits with 5.

            SIGTERM, SIGINT and SIGHUP revoke the lease, and end the command with status 0 within five seconds.
            """)

    private static let ttls: ClosedRange<Duration> = .seconds(5) ... .seconds(3_600)
    private static let intervals: ClosedRange<Duration> = .seconds(1) ... .seconds(3_600)

    @Argument(help: "The key to keep.")
    var key: String

    @Argument(help: "Its value, such as the address of a service.")
    var value: String

    @Option(
        name: .both("ttl"),
        help: .time("How soon the key expires if this machine fails.", in: RegisterCommand.ttls, default: "30s"),
        transform: FlagValues.duration(RegisterCommand.ttls))
    var ttl: Duration = .seconds(30)

    @Option(
        name: .both("check"),
        help: .value(
            "command",
            "A command for sh, whose standard output is discarded. The key appears after one success, and goes after "
                + "two failures in a row."))
    var check: String?

    @Option(
        name: .both("every"),
        help: .time(
            "How often -check runs. A check that takes longer is killed.", in: RegisterCommand.intervals,
            default: "5s"),
        transform: FlagValues.duration(RegisterCommand.intervals))
    var interval: Duration?

    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    func validate() throws {
        if interval != nil, check == nil { throw ValidationError("-every needs -check") }
        // As after an unset variable. It would always succeed.
        if check?.allSatisfy(\.isWhitespace) == true { throw ValidationError("-check is empty") }
        // Whoever connected to it would reach their own machine.
        if let address = try? HostPort.parse(String(value[...].trimmed), forListening: true),
            address.host.isEmpty || address.isUnspecified
        {
            throw ValidationError("\(address) names no machine; give the address at which others reach the service")
        }
    }

    func run(_ db: VikClient) async throws {
        let key = try keys.key(key)
        let registration = try Registration(key: key.vikBytes, value: value.vikBytes, ttl: ttl, db: db) {
            Self.report($0, of: key)
        }
        let check = try check.map { try ServiceCheck($0, interval: interval ?? .seconds(5)) }
        let (signals, stop) = AsyncStream<Never>.makeStream()
        try Signals.handle([SIGTERM, SIGINT, SIGHUP]) { _ in stop.finish() }
        let work: Race.Work = {
            guard let check else { return try await registration.maintain() }
            try await Self.maintain(registration, of: key.vikBytes, while: check)
        }
        let result = await Task { try await Race.run(work) { for await _ in signals {} } }.result
        if let cause = await registration.stop()?.messageWithFlags {
            let time = FlagValues.text(ofTime: ttl)
            StandardError.warn(
                "register", "the lease could not be revoked, and is left to expire after \(time): \(cause)")
        }
        try result.get()
    }

    private static func report(_ event: Registration.Event, of key: Data) {
        switch event {
        case .registered: StandardError.write(line: "vikdb register: registered \(KeyEncoding.text.text(of: key))")
        case .failed(let error): StandardError.warn("register", "\(error.messageWithFlags); retrying")
        case .recovered: StandardError.write(line: "vikdb register: requests succeed again")
        case .warning(let sentence): StandardError.warn("register", sentence)
        }
    }

    /// Alternates between keeping and withdrawing the key. The checks run in a task of their own throughout, so they
    /// and the requests never wait for each other.
    private static func maintain(_ registration: Registration, of key: VikBytes, while check: ServiceCheck) async throws
    {
        if let cause = try await check.nextFailure() {
            StandardError.warn("register", "the check failed (\(cause)), so \(key) is not registered yet")
            try await check.waitForSuccess()
        }
        while true {
            try await Race.run(registration.maintain) {
                let cause = try await check.waitForTwoFailuresInARow()
                StandardError.warn("register", "the check failed twice (\(cause)), so \(key) is withdrawn")
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask(operation: registration.withdraw)
                defer { group.cancelAll() }
                try await check.waitForSuccess()
            }
        }
    }
}
