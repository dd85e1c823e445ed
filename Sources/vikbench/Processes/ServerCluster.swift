import FoundationEssentials
import Glibc
import NIOCore
import NIOPosix
import VikClient
import VikCommandLine
import VikDB
import VikWire

/// `vikdb` processes that form one cluster on this machine. Its calls block, so use it only on the main thread.
final class ServerCluster {
    let targets: [APITarget]
    private let programs: ChildPrograms
    private let program: String
    private var servers: [Server]

    private struct Server {
        let flags: [String]
        let log: String
        var process: pid_t
    }

    private static let startTimeout = Duration.seconds(60)
    private static let pollInterval: TimeAmount = .milliseconds(10)

    /// Starts the nodes, each in a folder of `directory`, and waits until all are ready.
    init(count: Int, _ program: String, _ programs: ChildPrograms, in directory: String) throws {
        let ports = try LoopbackPorts.free(2 * count)
        let apiPorts = ports[..<count]
        let replicationPorts = ports[count...]
        targets = try apiPorts.map { port in try APITarget(url: "http://127.0.0.1:\(port)") }
        self.programs = programs
        self.program = program
        let cluster = replicationPorts.map { "127.0.0.1:\($0)" }.joined(separator: ",")
        servers = try zip(targets, replicationPorts).enumerated().map { place, ports in
            let name = "node\(place + 1)"
            let folder = "\(directory)/\(name)"
            try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: false)
            var flags = [
                "-addr", ports.0.address, "-wal-path", "\(folder)/wal", "-sstable-dir",
                "\(folder)/sstables",
            ]
            if count > 1 {
                flags += ["-node-id", name, "-cluster", cluster, "-replication-port", "\(ports.1)"]
            }
            let log = "\(folder)/log"
            return Server(flags: flags, log: log, process: try programs.start(program, flags, log: log))
        }
        for node in targets.indices { try waitUntilReady(node) }
    }

    /// Kills the node without letting it shut down.
    func kill(_ node: Int) {
        programs.kill(servers[node].process)
    }

    /// Restarts a killed node and waits until it has caught up.
    func restart(_ node: Int) throws {
        servers[node].process = try programs.start(program, servers[node].flags, log: servers[node].log)
        try waitUntilReady(node)
    }

    /// Says that the node's process has ended; nil while it runs.
    func exitNotice(of node: Int) -> String? {
        guard programs.hasEnded(servers[node].process) else { return nil }
        return "its process has exited, and its log ends with: \(lastLine(of: servers[node].log))"
    }

    /// Throws if a node has exited, since killing the leader too might leave no majority.
    func waitForLeader() throws -> Int {
        for node in servers.indices {
            if let notice = exitNotice(of: node) { throw BenchmarkError("node \(node + 1) is down: \(notice)") }
        }
        let deadline = ContinuousClock.now + Self.startTimeout
        while ContinuousClock.now < deadline {
            if let leader = metrics.firstIndex(where: { $0?["vikdb_is_leader"] == 1 }) { return leader }
            sleepThread(for: Self.pollInterval)
        }
        throw BenchmarkError("the nodes have had no leader for \(Self.startTimeout)")
    }

    private func waitUntilReady(_ node: Int) throws {
        let deadline = ContinuousClock.now + Self.startTimeout
        while targets[node].answer(to: "/readyz") == nil {
            let name = "node \(node + 1)"
            let log = servers[node].log
            guard !programs.hasEnded(servers[node].process) else {
                throw BenchmarkError("\(name) exited: \(lastLine(of: log))")
            }
            guard ContinuousClock.now < deadline else {
                throw BenchmarkError("\(name) is not ready after \(Self.startTimeout): \(lastLine(of: log))")
            }
            sleepThread(for: Self.pollInterval)
        }
    }

    private func lastLine(of log: String) -> String {
        let text = try? String(contentsOf: URL(filePath: log), encoding: .utf8)
        return text?.split(separator: "\n").last.map(String.init) ?? "its log is empty"
    }
}

// Status and metrics reported by the nodes.
extension ServerCluster {
    /// Nil for a node that does not respond.
    private var metrics: [MetricsSample?] {
        targets.map { $0.answer(to: "/metrics").map(MetricsSample.init) }
    }

    /// Nil while there is no leader, or if a node does not respond, whose share would be missing from the totals.
    var counters: SystemCounters? {
        let metrics = metrics
        guard metrics.allSatisfy({ $0 != nil }) else { return nil }
        guard let leader = metrics.firstIndex(where: { $0?["vikdb_is_leader"] == 1 }) else { return nil }
        func own(_ name: String) -> Double { metrics[leader]?[name] ?? 0 }
        let stages = Stage.allCases.map { stage in
            let name = "vikdb_write_stage_seconds"
            let label = "{stage=\"\(stage)\"}"
            return (
                stage,
                StageTotal(
                    time: TimeAmount(seconds: own("\(name)_sum\(label)")), writes: own("\(name)_count\(label)"))
            )
        }
        return SystemCounters(
            leader: leader, leaderGroups: Int(own("vikdb_log_sync_seconds_count")),
            leaderEntries: Int(own("vikdb_log_synced_entries_total")),
            leaderStages: Dictionary(uniqueKeysWithValues: stages),
            wireBytes: UInt64(metrics.reduce(0) { $0 + ($1?["vikdb_peer_sent_bytes_total"] ?? 0) }),
            nodeTime: servers.reduce(TimeAmount.zero) { $0 + ProcessTime.used(by: $1.process) })
    }
}

extension APITarget {
    /// The body of a successful response, or nil if the request fails.
    fileprivate func answer(to path: String) -> String? {
        var configuration = VikClient.Configuration()
        configuration.eventLoopGroup = ConnectionSettings.eventLoops
        configuration.triesEveryEndpoint = true
        let db = VikClient(targets: [self], timeout: .zero, configuration: configuration)
        let body = ConnectionSettings.eventLoops.next().makeFutureWithTask { try await db.send(APIRequest(.get, path)) }
        return (try? body.wait()).map { String(buffer: $0) }
    }
}

/// User and system time of another process, which Linux counts in hundredths of a second.
enum ProcessTime {
    /// Returns zero if the process has exited.
    static func used(by process: pid_t) -> TimeAmount {
        guard let text = try? String(contentsOf: URL(filePath: "/proc/\(process)/stat"), encoding: .utf8) else {
            return .zero
        }
        // Skip the program's name, which is in parentheses and may contain spaces.
        let fields = text[(text.lastIndex(of: ")") ?? text.startIndex)...].split(separator: " ")
        guard fields.count > 13, let user = Double(fields[12]), let system = Double(fields[13]) else { return .zero }
        return TimeAmount(seconds: (user + system) / Double(sysconf(Int32(_SC_CLK_TCK))))
    }
}
