import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Three nodes with separate addresses, as on three machines, and a network that can fail.
    @Suite(.needs(.ip, .virtualNetwork))
    struct MultiMachineTests {
        @Test func partitionedLeaderIsReplacedAndCatchesUpAfterHealing() throws {
            let network = try NetworkNamespaces(3)
            defer { extendLifetime(network) }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let list = (0..<3).map { "\(network.address($0)):8081" }.joined(separator: ",")
            let cluster = ClusterProcess(
                try (0..<3).map { number in
                    NodeProcess(
                        nodeName: "node\(number + 1)", host: network.address(number), apiPort: 8080,
                        directory: "\(directory.path)/node\(number + 1)", prefix: try network.prefix(number),
                        // The last -addr wins. It has no host, so the node announces its host from -cluster.
                        flags: ["-addr", ":8080", "-node-id", "node\(number + 1)", "-cluster", list])
                }, in: directory)
            defer { extendLifetime(cluster) }
            try cluster.start()
            try Self.waitForRedirectsToTheLeader(in: cluster)

            let load = RecordedLoad(cluster)
            defer { load.cancel() }
            load.start(seed: 3)
            try load.waitForSuccesses(100)
            let (first, term) = try poll(for: "a leader and its term") { () throws -> (NodeProcess, UInt64)? in
                let leader = try cluster.waitForLeader()
                guard let status = leader.status(), status.isLeader == true, let term = status.term else { return nil }
                return (leader, term)
            }
            let number = cluster.nodes.firstIndex { $0 === first }!
            let others = cluster.nodes.filter { $0 !== first }
            try network.cutOff(number)
            try cluster.putAtLeader("/kv/YQ", body: #"{"value":"eA=="}"#, among: others)
            // The clients keep sending requests to both sides of the partition.
            usleep(1_000_000)
            try network.heal(number)
            // The reconnected node gives up its term and has the writes it missed.
            try poll(for: "\(first.nodeName) in a later term") { () -> Void? in
                let current = first.status()?.term ?? 0
                return current > term ? () : nil
            }
            let read = try poll(for: "a read at \(first.nodeName)") {
                (try? first.client().request("GET", "/kv/YQ")).flatMap { $0.status == 503 ? nil : $0 }
            }
            #expect(try read.json().value == "eA==")

            let history = try load.finish()
            #expect(LinearizabilityChecker.check(history) == .linearizable)
        }

        /// Each follower must redirect a write to the leader's own host. An election between two requests is retried.
        private static func waitForRedirectsToTheLeader(in cluster: ClusterProcess) throws {
            var locations: [String?] = []
            try poll(for: "redirects to the leader instead of \(locations)") { () throws -> Void? in
                let leader = try cluster.waitForLeader()
                let followers = cluster.nodes.filter { $0 !== leader }
                locations = try followers.map { follower -> String? in
                    let response = try follower.client().request("DELETE", "/kv/YQ")
                    return response.status == 307 ? response.headers["location"] : nil
                }
                let expected = "http://\(leader.host):8080/kv/YQ"
                return locations.allSatisfy { $0 == expected } ? () : nil
            }
        }
    }
}
