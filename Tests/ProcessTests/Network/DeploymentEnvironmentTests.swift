import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The same small cluster in each environment that people run VikDB in.
    @Suite(.needs(.curl, .ip, .ipv6, .namespaces, .virtualNetwork))
    struct DeploymentEnvironmentTests {
        private static let environments: [Surroundings] = Repetitions.choose(
            sample: [.withoutIPv6, .lateNames, .firstProcess, .movedClocks], exhaustive: Surroundings.allCases)

        @Test(arguments: environments) func clusterServesAndFailsOverInEveryEnvironment(
            in surroundings: Surroundings
        ) throws {
            let cluster = try SurroundedCluster(surroundings)
            defer { extendLifetime(cluster) }
            try cluster.start()
            // Most of these writes go to followers, which redirect to the leader.
            for node in cluster.nodes {
                let written = try Self.retryingUnavailable {
                    try cluster.ask(node, "/kv/\(node.nodeName.pathKey)", Self.put("from \(node.nodeName)"))
                }
                #expect(written.status == 200, "\(node.nodeName): \(written.body)")
            }
            for node in cluster.nodes {
                for writer in cluster.nodes {
                    let read = try Self.retryingUnavailable { try cluster.ask(node, "/raw/\(writer.nodeName)") }
                    #expect(read == (200, "from \(writer.nodeName)"), "\(writer.nodeName)'s at \(node.nodeName)")
                }
            }

            let leader = try poll(everyMilliseconds: 100, for: "a leader") { () throws -> NodeProcess? in
                try cluster.nodes.first { try cluster.ask($0, "/health").body.contains(#""role":"leader""#) }
            }
            #expect(try cluster.stop(leader) == .code(0))
            let others = cluster.nodes.filter { $0 !== leader }
            _ = try poll(everyMilliseconds: 100, for: "a write without \(leader.nodeName)") {
                (try? cluster.ask(others[0], "/kv/\("later".pathKey)", Self.put("later")))?.status == 200 ? true : nil
            }
            try leader.start()
            try cluster.waitUntilReady(leader)
            let later = try Self.retryingUnavailable { try cluster.ask(leader, "/raw/later") }
            #expect(later == (200, "later"))
        }

        /// Repeats a request for as long as an election makes it fail.
        private static func retryingUnavailable(
            _ request: () throws -> (status: Int, body: String)
        ) throws -> (status: Int, body: String) {
            try poll(for: "a status other than 503") { () throws -> (status: Int, body: String)? in
                let answer = try request()
                return answer.status == 503 ? nil : answer
            }
        }

        private static func put(_ value: String) -> String {
            #"-X PUT -H 'Content-Type: application/json' -d '{"value":"\#(value.base64)"}'"#
        }
    }
}
