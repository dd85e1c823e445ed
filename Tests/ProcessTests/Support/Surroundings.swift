import Glibc
import Testing
import VikTestSupport

/// Real-world variations in networks, machines and files.
enum Surroundings: String, CaseIterable, CustomTestStringConvertible {
    case withoutIPv6 = "a network without IPv6, as Docker's"
    case withoutIPv4 = "a network without IPv4"
    case ownNameAtLoopback = "hosts that know their own name as 127.0.1.1"
    case lateAddresses = "addresses that come after the nodes"
    case lateNames = "names that come after the nodes"
    case firstProcess = "a node that is process 1"
    case readOnlyRoot = "a read-only root, and no capabilities"
    case smallMachine = "one processor and few descriptors"
    case fileOfWindows = "a configuration file saved on Windows"
    case rangeLocks = "a file system that locks ranges of bytes, as NFS"
    case movedClocks = "clocks that are set back and forward by hours"

    var testDescription: String { rawValue }

    /// Whether `-cluster` has names in place of addresses.
    var hasNames: Bool {
        switch self {
        case .ownNameAtLoopback, .lateNames: true
        default: false
        }
    }

    /// Whether the nodes start before their addresses or names are available.
    var isLate: Bool { self == .lateAddresses || self == .lateNames }

    /// The shell command to run before starting the node in `directory`.
    func preparation(_ directory: String) -> String {
        switch self {
        case .withoutIPv6: "echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6"
        case .readOnlyRoot:
            "mount --bind '\(directory)' '\(directory)' && mount -o remount,bind,ro / && cd '\(directory)'"
        case .smallMachine: "ulimit -n 640"
        default: "true"
        }
    }

    /// The command prefix for the node in `directory`.
    func wrapper(_ directory: String, _ calls: FailingCalls, _ clocks: PreloadedLibrary) -> [String] {
        switch self {
        case .rangeLocks: calls.prefix(directory)
        case .movedClocks:
            ["/usr/bin/env", "LD_PRELOAD=\(clocks.path)", "VIK_MOVED_CLOCK=\(directory)/clock"]
        case .firstProcess: ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
        case .readOnlyRoot: ["setpriv", "--bounding-set", "-all", "--inh-caps", "-all", "--no-new-privs"]
        case .smallMachine: ["taskset", "-c", "0"]
        default: []
        }
    }
}

/// Three nodes and their clients in the given ``Surroundings``, each on a separate machine.
final class SurroundedCluster: Sendable {
    let nodes: [NodeProcess]
    private let surroundings: Surroundings
    private let network: NetworkNamespaces
    private let directory = TemporaryDirectory()
    private let calls: FailingCalls
    private let clocks: PreloadedLibrary
    private static let client = 3

    init(_ surroundings: Surroundings) throws {
        self.surroundings = surroundings
        let network = try NetworkNamespaces(4)
        self.network = network
        let calls = try FailingCalls(always: "flock=NFS")
        let clocks = try PreloadedLibrary("moved-clock.c")
        self.calls = calls
        self.clocks = clocks
        let root = directory.path
        let list = (0..<3).map { "\(Self.host($0, of: network, in: surroundings)):8081" }.joined(separator: ",")
        nodes = try (0..<3).map { number in
            let name = "node\(number + 1)"
            let place = "\(root)/\(name)"
            mkdir(place, 0o700)
            let preparation = "mount --bind '\(place)/hosts' /etc/hosts && \(surroundings.preparation(place))"
            var flags = ["-addr", ":8080", "-node-id", name, "-cluster", list]
            if surroundings == .fileOfWindows {
                TextFile.write(
                    "\u{FEFF}# \(name)\r\n\r\nnode-id = \"\(name)\"\r\ncluster = \(list)   # all three\r\n",
                    to: "\(place)/vikdb.conf")
                flags = ["-addr", ":8080", "-config", "\(place)/vikdb.conf"]
            }
            return NodeProcess(
                nodeName: name, host: network.address(number), apiPort: 8080, directory: place,
                prefix: try network.prefix(number) + [
                    "unshare", "--mount", "--propagation", "private", "sh", "-c", "\(preparation) && exec \"$@\"", "sh",
                ] + surroundings.wrapper(place, calls, clocks), flags: flags)
        }
        for number in 0..<3 { setClock(number, 0) }
        for number in 0...Self.client { writeHosts(number, areComplete: surroundings != .lateNames) }
        for number in 0...Self.client where surroundings == .withoutIPv4 {
            try run(on: number, "ip addr flush dev eth0; ip addr add \(Self.ipv6(number))/64 dev eth0 nodad")
        }
    }

    deinit {
        for node in nodes { node.kill() }
    }

    private static func ipv6(_ number: Int) -> String { "fd00:198:18::\(number + 1)" }

    /// The host as written in `-cluster` and URLs.
    private static func host(_ number: Int, of network: NetworkNamespaces, in surroundings: Surroundings) -> String {
        if surroundings.hasNames { return "node\(number + 1)" }
        return surroundings == .withoutIPv4 ? "[\(ipv6(number))]" : network.address(number)
    }

    /// Writes a machine's `/etc/hosts`.
    private func writeHosts(_ number: Int, areComplete: Bool) {
        var lines = ["127.0.0.1\tlocalhost", "::1\tlocalhost ip6-localhost"]
        for other in 0..<3 where areComplete {
            let address = other == number && surroundings == .ownNameAtLoopback ? "127.0.1.1" : network.address(other)
            lines.append("\(address)\tnode\(other + 1).example.org node\(other + 1)")
        }
        let place = number == Self.client ? directory.path : nodes[number].directory
        TextFile.write(lines.joined(separator: "\n") + "\n", to: place + "/hosts")
    }

    /// The file's length never changes, because a running node has it memory-mapped.
    private func setClock(_ number: Int, _ seconds: Int) {
        let text = String(seconds)
        let descriptor = open("\(nodes[number].directory)/clock", O_WRONLY | O_CREAT, 0o600)
        defer { close(descriptor) }
        let padded = String(repeating: " ", count: 16 - text.utf8.count) + text
        precondition(pwrite(descriptor, padded, 16, 0) == 16, "cannot set the clock of a node")
    }

    @discardableResult
    private func run(on number: Int, _ command: String) throws -> String {
        let prefix = try network.prefix(number)
        let run = try Finished(prefix[0], prefix.dropFirst() + ["sh", "-c", command])
        guard run.exit == .code(0) else { throw TimedOut(description: "\(command): \(run.exit), \(run.errors)") }
        return run.output
    }

    /// Starts all nodes and, like a service manager, restarts any that exit.
    func start() throws {
        let mustWait = surroundings == .lateAddresses
        for number in 0..<3 where mustWait { try run(on: number, "ip addr flush dev eth0") }
        for node in nodes { try node.start() }
        if surroundings.isLate {
            usleep(1_500_000)
            for number in 0..<3 where mustWait {
                try run(on: number, "ip addr add \(network.address(number))/24 dev eth0")
            }
            for number in 0...Self.client { writeHosts(number, areComplete: true) }
        }
        for node in nodes { try waitUntilReady(node) }
        if surroundings == .movedClocks {
            setClock(0, -3 * 3_600)
            setClock(1, 3 * 3_600)
        }
    }

    func waitUntilReady(_ node: NodeProcess) throws {
        var last = "no answer"
        _ = try poll(
            everyMilliseconds: 100, for: "\(node.nodeName) ready: \(last); its log:\n\(node.log)"
        ) { () throws -> Bool? in
            for node in nodes where surroundings.isLate && (try? node.requireRunning()) == nil {
                usleep(500_000)
                try node.start()
            }
            // A node that looked up its name too early may still be about to exit.
            if !surroundings.isLate { try node.requireRunning() }
            guard let answer = try? ask(node, "/readyz") else { return nil }
            last = answer.body
            return answer.status == 200 ? true : nil
        }
    }

    /// Runs `curl` on the client machine against this node, following redirects.
    func ask(_ node: NodeProcess, _ path: String, _ arguments: String = "") throws -> (status: Int, body: String) {
        let number = nodes.firstIndex { $0 === node }!
        let host = Self.host(number, of: network, in: surroundings)
        let output = try run(
            on: Self.client,
            """
            unshare --mount --propagation private sh -c 'mount --bind "\(directory.path)/hosts" /etc/hosts && exec "$@"' \
            sh curl -sS -L -m 8 -w '\n%{http_code}' \(arguments) 'http://\(host):8080\(path)'
            """)
        let lines = output.split(separator: "\n", omittingEmptySubsequences: false)
        return (lines.last.flatMap { Int($0) } ?? 0, lines.dropLast().joined(separator: "\n"))
    }

    /// Sends SIGTERM to the node itself rather than its wrapper.
    func stop(_ node: NodeProcess) throws -> ChildProcess.Exit {
        guard let id = node.processID else { throw TimedOut(description: "\(node.nodeName) does not run") }
        let children = surroundings == .firstProcess ? TextFile.read("/proc/\(id)/task/\(id)/children") : ""
        kill(children.split(separator: " ").first.flatMap { pid_t($0) } ?? id, SIGTERM)
        return try node.waitForExit()
    }
}
