import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Where members listen for peers while the addresses of their host names change.
    @Suite(.needs(.ip, .nft, .virtualNetwork, .packetFilter))
    struct OwnHostNameTests {
        /// Two members, db0 and db1. Each machine has an address in the test's subnet, and one in 10.1.0.0/24.
        private final class Machines {
            let network: NetworkNamespaces
            let cluster: ClusterProcess
            private let hostsFile: String

            init(hasSecret: Bool, hosts: String, flags: (Int) -> [String] = { _ in [] }) throws {
                let network = try NetworkNamespaces(2)
                let directory = TemporaryDirectory()
                let hostsFile = directory.path + "/hosts"
                let secretFile = directory.path + "/secret"
                TextFile.write(try Finished(Program.vikdb, ["secret"]).output, to: secretFile)
                chmod(secretFile, 0o600)
                let shared =
                    ["-cluster", "db0:8081,db1:8081"] + (hasSecret ? ["-cluster-secret-file", secretFile] : [])
                self.network = network
                self.hostsFile = hostsFile
                cluster = ClusterProcess(
                    try (0..<2).map { number in
                        try network.add("10.1.0.1\(number)/24", to: number)
                        return NodeProcess(
                            nodeName: "db\(number)", host: network.address(number), apiPort: 8080,
                            directory: "\(directory.path)/db\(number)",
                            prefix: try network.prefix(number, hostsFile: hostsFile),
                            flags: ["-node-id", "db\(number)"] + shared + flags(number))
                    }, in: directory)
                try setHosts(hosts)
            }

            /// Rewrites the file in place, since it is mounted.
            func setHosts(_ text: String) throws {
                let run = try Finished("/bin/sh", ["-c", "echo \"$0\" > \"$1\"", text, hostsFile])
                try #require(run.exit == .code(0))
            }

            func listeners(on number: Int) throws -> [String] { try network.listeners(on: number, port: 8081) }

            func expectWrites() throws {
                let run = try Finished(["put", "k", "v", "-timeout", "55s"], at: cluster.nodes)
                #expect(run.exit == .code(0), "\(run.errors)")
            }
        }

        private static let ipv4Hosts = "10.1.0.10 db0\n10.1.0.11 db1\n"
        private static let dualStackHosts = ipv4Hosts + "2001:db8::10 db0\n2001:db8::11 db1\n"

        private static func addIPv6(to machines: Machines) throws {
            for number in 0..<2 { try machines.network.add("2001:db8::1\(number)/64", to: number) }
        }

        @Test func nodeWithASecretListensOnAllAddressesOfItsName() throws {
            let machines = try Machines(hasSecret: true, hosts: Self.dualStackHosts)
            try Self.addIPv6(to: machines)
            for number in 0..<2 { try machines.network.blockIPv6(port: 8081, of: number) }
            try machines.cluster.start()
            try machines.expectWrites()
            // Not on all interfaces, where another node of this machine may need the port.
            #expect(try machines.listeners(on: 0) == ["10.1.0.10:8081", "[2001:db8::10]:8081"])
        }

        @Test func nodeWithoutASecretListensOnOneAddress() throws {
            let machines = try Machines(hasSecret: false, hosts: Self.dualStackHosts)
            try Self.addIPv6(to: machines)
            try machines.cluster.start()
            try machines.expectWrites()
            #expect(try machines.listeners(on: 0).count == 1)
            try machines.cluster.nodes[0].waitForLine("does not listen for peers on one of its name's addresses")
        }

        @Test func nodeBehindNATStillListensOnAllInterfacesOnceItsNameHasIPv6() throws {
            let hosts = "192.0.2.10 db0\n2001:db8::10 db0\n2001:db8::11 db1\n"
            let machines = try Machines(hasSecret: true, hosts: hosts) { ["-advertise-replication", "db\($0):8081"] }
            try Self.addIPv6(to: machines)
            try machines.cluster.start()
            try machines.expectWrites()
            #expect(try machines.listeners(on: 0) == ["*:8081"])
        }

        @Test(arguments: [false, true]) func nodeFollowsItsNameToANewAddress(hasSecret: Bool) throws {
            let machines = try Machines(hasSecret: hasSecret, hosts: Self.ipv4Hosts)
            try machines.cluster.start()
            try machines.expectWrites()
            try machines.network.remove("10.1.0.10/24", from: 0)
            try machines.network.add("10.1.0.20/24", to: 0)
            try machines.setHosts("10.1.0.20 db0\n10.1.0.11 db1\n")
            try poll(for: "the new listener") { try machines.listeners(on: 0) == ["10.1.0.20:8081"] ? () : nil }
            try machines.expectWrites()
        }

        @Test func addressThatIsTakenOrForeignLeavesTheListenersUnchanged() throws {
            let machines = try Machines(hasSecret: true, hosts: Self.ipv4Hosts)
            try machines.cluster.start()
            machines.cluster.nodes[1].kill()
            try machines.network.add("10.1.0.20/24", to: 0)
            let other = NodeProcess(
                nodeName: "other", host: "10.1.0.20", apiPort: 8081,
                directory: machines.cluster.nodes[0].directory + "-other", prefix: try machines.network.prefix(0),
                flags: [])
            try other.start()
            defer { other.kill() }
            let both = ["10.1.0.10:8081", "10.1.0.20:8081"]
            try poll(for: "the other listener") { try machines.listeners(on: 0) == both ? () : nil }

            try machines.setHosts("192.0.2.10 db0\n10.1.0.20 db0\n")
            try machines.cluster.nodes[0].waitForLine("does not listen for peers on one of its name's addresses")
            #expect(try machines.listeners(on: 0) == both)
            try machines.cluster.nodes[0].requireRunning()
        }

        @Test func nodeWithoutASecretKeepsAnAddressThatItsMachineStillHas() throws {
            let machines = try Machines(hasSecret: false, hosts: Self.ipv4Hosts)
            try machines.cluster.start()
            try machines.expectWrites()
            machines.cluster.nodes[1].kill()
            try machines.network.add("10.2.0.10/24", to: 0)
            try machines.setHosts("10.2.0.10 db0\n10.1.0.11 db1\n")
            try machines.cluster.nodes[0].waitForLine("does not listen for peers on one of its name's addresses")
            #expect(try machines.listeners(on: 0) == ["10.1.0.10:8081"])
        }
    }
}
