import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikCommandLine
import VikDB
import VikWire

extension ClusterPlan {
    static let defaultOperations: Int = 100_000

    /// Throws a `ValidationError` if flags are out of range or incompatible.
    init(_ flags: ClusterCommand) throws {
        let clients = flags.clients.counts
        if flags.ops != nil, flags.duration != nil {
            throw ValidationError("--ops and --duration both set the length of a run: give only one of them")
        }
        let operations = flags.ops ?? Self.defaultOperations
        let length: RunLength = flags.duration.map { .time(TimeAmount($0)) } ?? .operations(operations)
        let seed = flags.seed ?? UInt64(UInt32.random(in: 1 ... .max))
        try check("--ops", operations, 1...Self.maximumOperations)
        // Most figures are per commit, so a run needs puts.
        try check("--reads", flags.reads, 0...99)
        for count in clients { try check("--clients", count, 1...Self.maximumClients) }
        try check("--keys", flags.keys, 1...Self.maximumKeys)
        if let warmup = flags.warmup { try check("--warmup", warmup, 0...Self.maximumOperations) }
        try check("--runs", flags.runs, 1...Self.maximumRuns)
        if let rate = flags.rate { try check("--rate", rate, 1...Self.maximumRate) }
        if let nodes = flags.nodes { try check("--nodes", nodes, 1...WireLimits.maxMembers) }
        if let times = flags.killLeader { try check("--kill-leader", times, 1...Self.maximumLeaderKills) }
        guard Set(clients).count == clients.count else {
            throw ValidationError("--clients lists the same count twice")
        }
        if let most = clients.max(), flags.keys < most {
            throw ValidationError("--keys is \(flags.keys), expected at least one for each of the \(most) clients")
        }
        self.init(
            subject: try Subject(flags), length: length,
            warmup: flags.warmup.map(RunLength.operations) ?? length.tenth, runs: flags.runs, clients: clients,
            rate: flags.rate, readPercent: flags.reads, checksEveryPut: flags.verifyAll,
            retries: RetryPolicy(timeout: TimeAmount(flags.timeout)),
            keys: flags.keys, isConditional: flags.conditional, valueSize: flags.valueSize, seed: seed,
            leaderKills: flags.killLeader)
    }
}

extension ClusterPlan.Subject {
    fileprivate init(_ flags: ClusterCommand) throws {
        if let targets = flags.target {
            self = .target(try Self.running(targets, flags))
            return
        }
        let credentials = flags.credentials
        let forTarget = [
            "--prefix": flags.prefix, "--tls-ca-file": credentials.tlsCAFile,
            "--tls-cert-file": credentials.tlsCertFile,
            "--tls-key-file": credentials.tlsKeyFile, "--token-file": credentials.tokenFile,
        ]
        if let flag = forTarget.filter({ $0.value != nil }).keys.min() {
            throw ValidationError("\(flag) requires --target")
        }
        let nodes = flags.nodes ?? 3
        if flags.processes {
            self = .processes(nodes, program: try Self.program(nodes, flags))
            return
        }
        guard flags.killLeader == nil else {
            throw ValidationError("--kill-leader needs --processes: in-process nodes cannot be killed")
        }
        guard flags.vikdb == nil else { throw ValidationError("--vikdb requires --processes") }
        self = .nodes(nodes, flags.peerSecurity ?? .none)
    }

    /// The executable that `--processes` runs.
    private static func program(_ nodes: Int, _ flags: ClusterCommand) throws -> String {
        guard !flags.conditional, flags.peerSecurity == nil else {
            let flag = flags.conditional ? "--conditional" : "--peer-security"
            throw ValidationError("\(flag) applies only to in-process nodes: it has no effect with --processes")
        }
        guard flags.killLeader == nil || nodes >= ClusterPlan.leastNodesForFailover else {
            throw ValidationError("--kill-leader needs at least 3 nodes, so that the others have a majority")
        }
        let program = flags.vikdb ?? Siblings.path(of: "vikdb")
        guard access(program, X_OK) == 0 else {
            throw ValidationError("cannot find the executable \(program): set its path with --vikdb")
        }
        return program
    }

    /// The nodes of `--target`.
    private static func running(_ targets: EndpointList, _ flags: ClusterCommand) throws -> TargetCluster {
        guard flags.nodes == nil else {
            throw ValidationError("--nodes starts nodes and --target uses running ones: give only one of them")
        }
        let forOwnNodes = [
            "--processes": flags.processes, "--vikdb": flags.vikdb != nil, "--kill-leader": flags.killLeader != nil,
            "--conditional": flags.conditional, "--peer-security": flags.peerSecurity != nil,
            "--dir": flags.dir != nil,
        ]
        if let flag = forOwnNodes.filter(\.value).keys.min() {
            throw ValidationError("\(flag) is for nodes that vikbench starts: it has no effect with --target")
        }
        guard targets.count <= WireLimits.maxMembers else {
            throw ValidationError("--target has \(targets.count) addresses, expected 1 to \(WireLimits.maxMembers)")
        }
        let prefix = flags.prefix ?? TargetCluster.defaultPrefix
        guard 1...maximumPrefixBytes ~= prefix.utf8.count, LogText.escaped(prefix) == prefix,
            !prefix.contains("\u{FFFD}")
        else { throw ValidationError("--prefix must be 1 to \(maximumPrefixBytes) bytes of printable text") }
        let settings = ConnectionSettings(endpoints: targets, flags: flags.credentials)
        return try TargetCluster(settings, prefix: prefix)
    }

    /// Leaves room for the rest of a key.
    private static let maximumPrefixBytes: Int = WireLimits.maxKeyBytes - 96
}

/// Executables in the same directory as this one.
enum Siblings {
    static func path(of program: String) -> String {
        let own = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        return (own?.split(separator: "/").dropLast().reduce(into: "") { $0 += "/\($1)" } ?? ".") + "/" + program
    }
}
