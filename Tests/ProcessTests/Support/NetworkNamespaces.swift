import Glibc
import VikTestSupport

/// Simulates one machine per node: network namespaces with an address each, bridged to each other and to the test.
/// Needs `.virtualNetwork`. The namespaces and their contents are removed on deinitialization.
final class NetworkNamespaces: Sendable {
    let count: Int
    /// If this process is killed, `scripts/test/run-tests.py` finds what is left by this prefix.
    private let tag = "vk\(getpid())"
    private let subnet = NetworkNamespaces.reservedSubnet
    /// In the block set aside for tests of network devices (RFC 2544).
    private static let reservedSubnet = (20..<220).shuffled().map { "198.18.\($0)" }.first(where: Reservation.claim)!

    init(_ count: Int) throws {
        self.count = count
        try ip("link add \(tag)br type bridge")
        try ip("addr add \(subnet).254/24 dev \(tag)br")
        try ip("link set \(tag)br up")
        for number in 0..<count {
            try ip("netns add \(name(number))")
            try ip("link add \(outside(number)) type veth peer name eth0 netns \(name(number))")
            try ip("link set \(outside(number)) master \(tag)br up")
            try ip("-n \(name(number)) addr add \(address(number))/24 dev eth0")
            try ip("-n \(name(number)) link set eth0 up")
            try ip("-n \(name(number)) link set lo up")
        }
    }

    deinit {
        for number in 0..<count {
            try? ip("link delete \(outside(number))")
            try? ip("netns delete \(name(number))")
        }
        try? ip("link delete \(tag)br")
    }

    func address(_ number: Int) -> String { "\(subnet).\(number + 1)" }
    /// The address of the test's own machine.
    var ownAddress: String { "\(subnet).254" }

    /// The command prefix for running a program on machine `number`.
    func prefix(_ number: Int) throws -> [String] { [try Self.ipProgram(), "netns", "exec", name(number)] }

    /// Drops all traffic to and from machine `number`.
    func cutOff(_ number: Int) throws { try ip("link set \(outside(number)) down") }
    func heal(_ number: Int) throws { try ip("link set \(outside(number)) up") }

    /// How a machine's packets to another get lost.
    enum Loss: String, CaseIterable {
        // Route types, each of which produces a different error.
        case blackhole, prohibit, unreachable
        case `throw`
        /// Packets are sent but silently dropped.
        case silence
    }

    /// Blocks traffic from machine `number` to `other`, an ``address(_:)``. The reverse direction is unaffected.
    ///
    /// Packets are first dropped in transit, so that some are unacknowledged when the route disappears.
    func lose(_ loss: Loss, from number: Int, to other: String) throws {
        try ip("-n \(name(number)) neigh replace \(other) lladdr 02:00:00:00:00:01 nud permanent dev eth0")
        guard loss != .silence else { return }
        usleep(300_000)
        try ip("-n \(name(number)) route add \(loss.rawValue) \(other)/32")
    }

    func mend(_ loss: Loss, from number: Int, to other: String) throws {
        if loss != .silence { try ip("-n \(name(number)) route delete \(loss.rawValue) \(other)/32") }
        try ip("-n \(name(number)) neigh delete \(other) dev eth0")
    }

    /// Makes the firewall of machine `number` drop what machine `other` sends to `port`.
    func block(port: Int, of number: Int, from other: Int) throws {
        try addRule("ip saddr \(address(other)) tcp dport \(port) drop", on: number)
    }

    func blockIPv6(port: Int, of number: Int) throws {
        try addRule("meta nfproto ipv6 tcp dport \(port) drop", on: number)
    }

    /// Makes the other machines drop large packets from machine `number`, as a tunnel with a smaller MTU would.
    func loseLargePackets(from number: Int) throws {
        try ip("-n \(name(number)) link set eth0 gso_max_segs 1")
        for other in 0..<count where other != number {
            try addRule("ip saddr \(address(number)) meta length > 1476 drop", on: other)
        }
    }

    /// Exempts connections that are opened from now on from later rules, as most firewalls do.
    func makeFirewallStateful(of number: Int) throws { try addRule("ct state established accept", on: number) }

    func openFirewall(of number: Int) throws { try nft("flush ruleset", on: number) }

    private func addRule(_ rule: String, on number: Int) throws {
        try nft("table inet firewall { chain input { type filter hook input priority 0; \(rule); }; }", on: number)
    }

    private func nft(_ command: String, on number: Int) throws {
        let run = try Finished(try Self.ipProgram(), ["netns", "exec", name(number), "nft", command])
        guard run.exit == .code(0) else { throw TimedOut(description: "nft \(command): \(run.errors)") }
    }

    /// Makes the machine's kernel drop dead connections before any node timeout, as an operator might configure it.
    func makeImpatient(_ number: Int) throws {
        let run = try Finished(
            try Self.ipProgram(),
            ["netns", "exec", name(number), "sh", "-c", "echo 2 > /proc/sys/net/ipv4/tcp_retries2"])
        guard run.exit == .code(0) else { throw TimedOut(description: "tcp_retries2: \(run.errors)") }
    }

    /// The command prefix for running a program on machine `number` with an unresponsive name server.
    ///
    /// - Parameter directory: where to write `resolv.conf`.
    func prefixWithoutNames(_ number: Int, in directory: String) throws -> [String] {
        let file = "\(directory)/resolv.conf"
        // The name server is an address in this subnet whose packets are dropped.
        TextFile.write("nameserver \(subnet).250\noptions timeout:30 attempts:2\n", to: file)
        try ip(
            "-n \(name(number)) neigh replace \(subnet).250 lladdr 02:00:00:00:00:01 nud permanent dev eth0")
        return try prefix(number) + [
            "unshare", "--mount", "--propagation", "private", "sh", "-c",
            "mount --bind '\(file)' /etc/resolv.conf && exec \"$@\"", "sh",
        ]
    }

    /// The command prefix for running a program on machine `number` that looks names up only in `hostsFile`.
    func prefix(_ number: Int, hostsFile: String) throws -> [String] {
        let settings = hostsFile + ".nsswitch"
        TextFile.write("hosts: files\n", to: settings)
        let mounts = "mount --bind '\(hostsFile)' /etc/hosts && mount --bind '\(settings)' /etc/nsswitch.conf"
        return try prefix(number) + [
            "unshare", "--mount", "--propagation", "private", "sh", "-c",
            "export RESOLV_MULTI=on; \(mounts) && exec \"$@\"", "sh",
        ]
    }

    /// Gives machine `number` a further address, such as `2001:db8::1/64`.
    func add(_ address: String, to number: Int) throws {
        try ip("-n \(name(number)) addr add \(address) dev eth0" + (address.contains(":") ? " nodad" : ""))
    }

    func remove(_ address: String, from number: Int) throws {
        try ip("-n \(name(number)) addr delete \(address) dev eth0")
    }

    /// The addresses at which machine `number` listens on `port`, sorted.
    func listeners(on number: Int, port: Int) throws -> [String] {
        let run = try Finished(
            try Self.ipProgram(), ["netns", "exec", name(number), "ss", "-ltnH", "sport", ":\(port)"])
        return run.output.split(separator: "\n").map { String($0.split(separator: " ")[3]) }.sorted()
    }

    private func name(_ number: Int) -> String { "\(tag)n\(number)" }
    private func outside(_ number: Int) -> String { "\(tag)v\(number)" }

    private func ip(_ arguments: String) throws {
        let run = try Finished(try Self.ipProgram(), arguments.split(separator: " ").map(String.init))
        guard run.exit == .code(0) else { throw TimedOut(description: "ip \(arguments): \(run.errors)") }
    }

    private static func ipProgram() throws -> String {
        let folders = getenv("PATH").map { String(cString: $0).split(separator: ":") } ?? []
        for folder in folders where access("\(folder)/ip", X_OK) == 0 { return "\(folder)/ip" }
        throw TimedOut(description: "the program ip is missing (Debian's package iproute2)")
    }
}
