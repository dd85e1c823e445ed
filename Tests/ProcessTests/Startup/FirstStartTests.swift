import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// First starts in which the environment does not quite match the founders' flags.
    @Suite struct FirstStartTests {
        /// Debian's installer and cloud-init map each machine's own name to 127.0.1.1, while other machines resolve it
        /// to its real address.
        @Test(.needs(.ip, .virtualNetwork))
        func clusterFormsWhenEachHostResolvesItsOwnNameToLoopback() throws {
            let network = try NetworkNamespaces(3)
            defer { extendLifetime(network) }
            let directory = TemporaryDirectory()
            let names = (1...3).map { "vik\($0)" }
            let cluster = ClusterProcess(
                try names.indices.map { number in
                    let own = "\(directory.path)/node\(number + 1)"
                    let hosts = names.indices.map { place in
                        "\(place == number ? "127.0.1.1" : network.address(place)) \(names[place])\n"
                    }
                    TextFile.write("127.0.0.1 localhost\n" + hosts.joined(), to: own + ".hosts")
                    return NodeProcess(
                        nodeName: names[number], host: network.address(number), apiPort: 8080, directory: own,
                        prefix: try network.prefix(number) + [
                            "unshare", "--mount", "--propagation", "private", "sh", "-c",
                            "mount --bind '\(own).hosts' /etc/hosts && exec \"$@\"", "sh",
                        ],
                        flags: [
                            "-addr", "0.0.0.0:8080", "-node-id", names[number], "-cluster",
                            names.map { "\($0):8081" }.joined(separator: ","),
                        ])
                }, in: directory)
            defer { extendLifetime(cluster) }
            try cluster.start()
            try cluster.putAtLeader("/kv/YQ", body: #"{"value":"eA=="}"#)
        }

        /// The first of two founders is told not to wait for the other, but no leader can be elected without it.
        @Test func clusterFormsOnceAnOptionalFounderCompletesTheMajority() throws {
            let directory = TemporaryDirectory()
            let api = Ports.take(2)
            let replication = Ports.take(2)
            let addresses = replication.map { "127.0.0.1:\($0)" }
            let nodes = (0..<2).map { number in
                NodeProcess(
                    nodeName: "node\(number)", apiPort: api[number], directory: "\(directory.path)/node\(number)",
                    flags: [
                        "-node-id", "node\(number)", "-replication-port", "\(replication[number])", "-cluster",
                        addresses.joined(separator: ","),
                    ] + (number == 0 ? ["-bootstrap-without", addresses[1]] : []))
            }
            let cluster = ClusterProcess(nodes, in: directory)
            defer { extendLifetime(cluster) }
            try nodes[0].start()
            // Sleep past the timeout for absent founders.
            usleep(3_700_000)
            try nodes[0].waitUntilServing()
            try poll(for: "the missing founder in /readyz; its log:\n\(nodes[0].log)") { () -> Void? in
                nodes[0].readiness()?.text.contains("waiting for \(addresses[1])") == true ? () : nil
            }
            try nodes[1].start()
            for node in nodes { try node.waitUntilReady() }
        }
    }
}
