import ArgumentParser
import Glibc
import VikClient
import VikDB
import VikWire

extension ClusterPlan {
    /// Throws a `ValidationError` if flags are out of range or incompatible.
    init(_ flags: ClusterCommand) throws {
        let clients = flags.clients.counts
        let warmup = flags.warmup ?? flags.ops / 10
        try check("--ops", flags.ops, 1...Self.maximumOperations)
        for count in clients { try check("--clients", count, 1...Self.maximumClients) }
        try check("--value-size", flags.valueSize, Workload.stampBytes...WireLimits.maxValueBytes)
        try check("--keys", flags.keys, 1...Self.maximumKeys)
        try check("--warmup", warmup, 0...Self.maximumOperations)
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
            subject: try Subject(flags), operations: flags.ops, warmup: warmup, runs: flags.runs, clients: clients,
            rate: flags.rate, keys: flags.keys, isConditional: flags.conditional, valueSize: flags.valueSize,
            seed: flags.seed ?? UInt64(UInt32.random(in: 1 ... .max)), leaderKills: flags.killLeader)
    }
}

extension ClusterPlan.Subject {
    fileprivate init(_ flags: ClusterCommand) throws {
        if let target = flags.target {
            self = try Self.running(target, flags)
            return
        }
        guard flags.tlsCaFile == nil else {
            throw ValidationError("--tls-ca-file requires --target with https addresses")
        }
        guard flags.tokenFile == nil else { throw ValidationError("--token-file requires --target") }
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
    private static func running(_ target: String, _ flags: ClusterCommand) throws -> Self {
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
        let urls = target.split(separator: ",", omittingEmptySubsequences: false)
        guard urls.count <= WireLimits.maxMembers else {
            throw ValidationError("--target has \(urls.count) addresses, expected 1 to \(WireLimits.maxMembers)")
        }
        let targets = try urls.map { url in
            do throws(ConnectionError) {
                return try APITarget(url: url.hasSuffix("/") ? url.dropLast() : url)
            } catch {
                throw ValidationError("--target has \"\(url)\", expected addresses like http://host:port")
            }
        }
        let isSecure = targets.contains(where: \.isSecure)
        guard isSecure || flags.tlsCaFile == nil else {
            throw ValidationError("--tls-ca-file is given, but no --target address begins with https://")
        }
        return .targets(
            targets, isSecure ? try APITrust(APIClientCredentials(authorityFile: flags.tlsCaFile).dialling) : nil,
            token: try TokenFile.clientToken(at: flags.tokenFile))
    }
}
