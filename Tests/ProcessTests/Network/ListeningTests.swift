import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Nodes on systems where listening and accepting behave unusually.
    @Suite(.needs(.curl)) struct ListeningTests {
        /// Without a host, a node listens on all available interfaces. Here there is only an IPv4 address, as in a
        /// container. One case has no IPv6 at all, and the other has IPv6-only sockets.
        @Test(
            .needs(.ip, .ipv6, .virtualNetwork),
            arguments: ["VIK_WITHOUT_IPV6=1", "VIK_WITH_IPV6=1"])
        func defaultAddressAcceptsIPv4WhateverTheIPv6Support(variable: String) throws {
            let system = try OddSystem()
            defer { extendLifetime(system) }
            let script = """
                ip link set lo up && ip link add v0 type veth peer name v1 && ip addr add 198.18.0.1/24 dev v0 \
                && ip link set v0 up && echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6 \
                && echo 1 >/proc/sys/net/ipv6/bindv6only || exit 99
                "$@" & node=$!
                trap 'kill -9 $node' EXIT
                for _ in $(seq 400); do
                    kill -0 $node || exit 98
                    if curl -fsS --max-time 2 http://198.18.0.1:8080/readyz; then exit 0; fi
                    sleep 0.1
                done
                exit 97
                """
            let run = try Finished(
                "/usr/bin/env",
                ["unshare", "--net", "sh", "-c", script, "sh"] + system.prefix(variable) + [
                    Program.vikdb, "-wal-path", system.directory.path + "/wal", "-sstable-dir",
                    system.directory.path + "/tables",
                ])
            #expect(run.exit == .code(0) && run.output.contains("ok leader"), "\(run.errors)\(run.output)")
        }

        /// On every listener, an accept(2) error for one connection affects only that connection.
        @Test(arguments: [EPROTO, EPERM])
        func acceptErrorAffectsOnlyOneConnection(code: Int32) throws {
            let system = try OddSystem()
            defer { extendLifetime(system) }
            let replication = Ports.take()
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: system.directory.path + "/node",
                prefix: system.prefix("VIK_ACCEPT_ERROR=\(code)"),
                flags: [
                    "-node-id", "node", "-cluster", "127.0.0.1:\(replication)", "-replication-port", "\(replication)",
                ])
            defer { node.kill() }
            try node.start()
            try node.waitUntilServing()
            for port in [node.apiPort, replication] {
                // Every second connection is accepted. The replication port closes connections that speak HTTP.
                let answers = (0..<8).map { _ in
                    TestClient(host: "127.0.0.1", port: port, timeout: Int(hangTimeout)).map { client in
                        client.send("GET /livez HTTP/1.1\r\nHost: x\r\n\r\n") && client.receiveMore()
                    }
                }
                #expect(!answers.contains(nil), "the port \(port) refuses connections")
                if port == node.apiPort { #expect(answers.contains(true)) }
            }
            try node.waitForLine("cannot accept client connections for now")
            try node.waitForLine("cannot accept replication connections for now")
        }
    }
}
