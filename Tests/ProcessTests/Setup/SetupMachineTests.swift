import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb setup` as an operator uses it: as root, on separate machines behind firewalls.
    @Suite(.needs(.curl, .ip, .nft, .openssl, .virtualNetwork, .packetFilter, .otherUsers))
    struct SetupMachineTests {
        private static let finish = "vikdb setup finish prod -timeout 100s"

        private static func firewallRules(in run: Finished) -> [String] {
            run.output.split(separator: "\n").filter { $0.hasPrefix("    ") && $0.contains("dport") }.map(String.init)
        }

        /// Machine 0 gets node1, and so on.
        private static func install(_ number: Int, _ machines: InstalledMachines) throws -> Finished {
            try machines.succeed("\(try machines.sudo(number)) vikdb setup install - < prod/node\(number + 1).bundle")
        }

        @Test func clusterGrowsAndRenewsUnderLoadWithoutAFailedRequest() throws {
            let machines = try InstalledMachines(5)
            defer { extendLifetime(machines) }
            try Self.setUp(machines)

            // curl retries nothing, and opens a new connection each time. The first machine is never replaced.
            let load = try machines.shell.start(
                "load",
                """
                . prod/admin.env
                for round in $(seq 3000); do
                    vikdb increment counter -timeout 60s || exit
                    curl -sS -o /dev/null --cacert prod/ca.pem https://\(machines.network.address(0)):8080/livez || exit
                    [ -e stop ] && exit 0
                    sleep 0.1
                done
                exit 1
                """)
            defer { load.kill() }
            try Self.add(3, "", machines)
            try Self.add(4, "-replace node2", machines)
            let members = try machines.succeed(". prod/admin.env; vikdb members -timeout 60s").output
            #expect(members == "node1\nnode3\nnode4\nnode5\n")
            try Self.renew([0, 2, 3, 4], machines)

            try machines.succeed("touch stop")
            #expect(try load.wait() == .code(0), "\(load.errors)")
            let counts = load.output.split(separator: "\n").map { Int($0) }
            #expect(!counts.isEmpty)
            #expect(counts == counts.indices.map { $0 + 1 })
        }

        /// The second machine's firewall at first lacks the third machine.
        private static func setUp(_ machines: InstalledMachines) throws {
            let hosts = (0..<3).map(machines.network.address)
            let rules = firewallRules(
                in: try machines.succeed("vikdb setup create prod \(hosts.joined(separator: " "))"))
            let mistake = "ip saddr \(hosts[2]) tcp dport 8081 drop"
            for number in 0..<3 {
                try machines.setFirewall(number, rules: number == 1 ? [mistake] + rules : rules)
                _ = try install(number, machines)
                try machines.start(number)
            }
            let calls = TextFile.read(machines.shell.path("machine0/run/systemctl.log"))
            #expect(calls == "enable --quiet vikdb.service\nstart --no-block vikdb.service\n")
            let owners = try machines.succeed(
                "\(try machines.sudo(0)) stat -c '%U:%G %a' /etc/vikdb/{node.key,cluster.secret,root.token}")
            #expect(owners.output == String(repeating: "root:vikdb 640\n", count: 3))

            let waiting = try machines.shell.start("finish", "exec " + finish)
            try poll(for: "the blocked link in: \(waiting.errors)") {
                waiting.errors.contains("cannot reach node2 at \(hosts[1]):8081") ? () : nil
            }
            try machines.setFirewall(1, rules: rules)
            #expect(try waiting.wait() == .code(0), "\(waiting.errors)")

            let mode = try machines.succeed("\(try machines.sudo(2)) vikdb token mode -timeout 60s")
            #expect(mode.output == "enforce\n")
        }

        private static func add(_ number: Int, _ flags: String, _ machines: InstalledMachines) throws {
            let plan = try machines.succeed("vikdb setup add prod \(machines.network.address(number)) \(flags)")
            for machine in 0...number { try machines.setFirewall(machine, rules: firewallRules(in: plan)) }
            #expect(try !install(number, machines).output.contains("open to any client"))
            try machines.start(number)
            try machines.succeed(finish)
        }

        private static func renew(_ numbers: [Int], _ machines: InstalledMachines) throws {
            try machines.succeed("vikdb setup renew prod -days 100")
            for number in numbers { #expect(try install(number, machines).output.hasPrefix("Renewed")) }
            for number in numbers {
                let host = machines.network.address(number)
                let comparison = """
                    cmp <(openssl x509 -in machine\(number)/etc/vikdb/node.pem) \
                    <(openssl s_client -connect \(host):8080 < /dev/null 2> /dev/null | openssl x509)
                    """
                try poll(everyMilliseconds: 500, for: "the new certificate at \(host)") {
                    try machines.shell.run(comparison).exit == .code(0) ? () : nil
                }
                #expect(machines.node(number)?.ended == nil)
            }
        }

        @Test func printedRulesCloseReplicationInAChainThatAcceptsByDefault() throws {
            let machines = try InstalledMachines(2)
            defer { extendLifetime(machines) }
            let host = machines.network.address(0)
            let rules = Self.firewallRules(in: try machines.succeed("vikdb setup create prod \(host)"))
            try machines.setFirewall(0, rules: rules, dropsByDefault: false)
            // Nothing listens, so curl exits with 7 if its packets arrive, and with 28 if they are dropped.
            func exit(from number: Int, to address: String, seconds: Int) throws -> ChildProcess.Exit {
                try machines.shell.run("\(try machines.sudo(number)) curl --noproxy '*' -m \(seconds) \(address)").exit
            }
            #expect(try exit(from: 1, to: "\(host):8080", seconds: 50) == .code(7))
            #expect(try exit(from: 1, to: "\(host):8081", seconds: 1) == .code(28))
            #expect(try exit(from: 0, to: "127.0.0.1:8081", seconds: 50) == .code(7))
        }

        @Test func installedNodeIsUsedOnlyWithoutOtherSettings() throws {
            let machines = try InstalledMachines(1)
            defer { extendLifetime(machines) }
            try machines.succeed("vikdb setup create prod \(machines.network.address(0)) -api-port 9443")
            _ = try Self.install(0, machines)
            try machines.start(0)
            try machines.succeed(Self.finish)
            let sudo = try machines.sudo(0)
            #expect(try machines.succeed("\(sudo) vikdb token self -timeout 60s").output == "root\tadmin\n")

            let settings = [
                "VIKDB_TOKEN=a.b vikdb status", "VIKDB_TLS_CA_FILE=/etc/vikdb/ca.pem vikdb status",
                "vikdb status -token-file /etc/vikdb/root.token", "vikdb status -tls-ca-file /etc/vikdb/ca.pem",
            ]
            for command in settings {
                let run = try machines.shell.run("\(sudo) env \(command) -timeout 0")
                #expect(run.errors.contains("http://localhost:8080"), "\(command): \(run.errors)")
            }
            let named = try machines.shell.run("\(sudo) vikdb token self -endpoints https://localhost:9443 -timeout 0")
            #expect(named.exit != .code(0), "\(named.output)")
        }

        @Test func commandFindsTheInstalledNodeThroughTheJoinSetting() throws {
            let machines = try InstalledMachines(1)
            defer { extendLifetime(machines) }
            let host = machines.network.address(0)
            try machines.succeed(
                """
                cd machine0/etc/vikdb
                openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=node -addext subjectAltName=IP:\(host) \\
                  -keyout node.key -out node.pem
                cp node.pem ca.pem
                printf 'tls-cert-file = /etc/vikdb/node.pem\\njoin = 192.0.2.1:8081,\(host):8081\\n' > vikdb.conf
                """)
            let run = try machines.shell.run("\(try machines.sudo(0)) vikdb status -timeout 0")
            #expect(run.errors.contains("https://\(host):8080"), "\(run.errors)")
        }

        @Test func serviceIsNotInstalledWhereItCouldNotListen() throws {
            let machines = try InstalledMachines(1)
            defer { extendLifetime(machines) }
            let sudo = try machines.sudo(0)
            try machines.succeed("vikdb setup create prod \(machines.network.address(0))")
            let other = try machines.shell.start("other", "exec \(sudo) vikdb -addr 127.0.0.1:8081 -data-dir other")
            defer { other.kill() }
            try machines.succeed("\(sudo) vikdb health -endpoints 127.0.0.1:8081 -timeout 60s")
            let run = try machines.shell.run("\(sudo) vikdb setup install prod/node1.bundle")
            #expect(run.exit == .code(1))
            #expect(run.errors.contains("another program listens on port 8081"), "\(run.errors)")
            #expect(try machines.succeed("ls machine0/etc/vikdb").output == "cluster.secret\nvikdb.conf\n")
        }
    }
}
