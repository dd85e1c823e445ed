import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Membership changes and leadership transfers, requested over HTTP.
    @Suite(.needs(.curl)) struct MembershipTests {
        /// With these flags, a write that waits for an election timeout takes longer than ``maxTransferGap``.
        private static let slowElections: [String] = ["-election-timeout", "5000-6000"]
        /// The longest time without writes, in seconds, that a leadership transfer may cause.
        private static let maxTransferGap: Double = 4

        /// Under load, the cluster grows from three nodes to five and back to three, replacing all the originals.
        @Test func replacingEveryFounderUnderLoadStaysLinearizable() throws {
            let directory = TemporaryDirectory()
            let ports = (0..<6).map { _ in (api: Ports.take(), replication: Ports.take()) }
            let founders = ports[..<3].map { "127.0.0.1:\($0.replication)" }.joined(separator: ",")
            let nodes = ports.enumerated().map { index, port in
                NodeProcess(
                    nodeName: "node\(index + 1)", apiPort: port.api, directory: "\(directory.path)/node\(index + 1)",
                    flags: [
                        "-node-id", "node\(index + 1)", index < 3 ? "-cluster" : "-join", founders,
                        "-replication-port", "\(port.replication)",
                    ] + ClusterProcess.stableLeaderFlags)
            }
            let cluster = ClusterProcess(nodes, in: directory)
            defer { extendLifetime(cluster) }
            for node in nodes[..<3] { try node.start() }
            _ = try cluster.waitForLeader(among: Array(nodes[..<3]))
            let load = RecordedLoad(cluster, .init(separatesReads: true))
            defer { load.cancel() }
            var members = Array(nodes[..<3])
            load.tell(members)
            load.start(seed: 21)

            func join(_ place: Int, startsFirst: Bool) throws {
                usleep(300_000)
                if startsFirst { try nodes[place].start() }
                try cluster.add(nodes[place], at: ports[place].replication)
                if !startsFirst { try nodes[place].start() }
                try cluster.waitForVoter(nodes[place])
                try nodes[place].waitUntilReady()
                members.append(nodes[place])
                load.tell(members)
            }
            func leave(_ node: NodeProcess) throws {
                usleep(300_000)
                let leader = try cluster.waitForLeader(among: members)
                let start = monotonicNanoseconds()
                let answer = try cluster.remove(node, at: leader)
                let role = node === leader ? "leader" : "follower"
                print("DELETE of the \(role): \(answer.status) after \(milliseconds(secondsSince(start))) ms")
                #expect(answer.status == 200, "the \(role): \(answer.text); its log:\n\(node.log)")
                members.removeAll { $0 === node }
                load.tell(members)
                _ = try poll(for: "\(node.nodeName) removed: \(node.readiness()?.text ?? "")") {
                    let readiness = try node.client().request("GET", "/readyz")
                    return readiness.status == 503 && readiness.text.contains("was removed from the cluster")
                        ? true : nil
                }
                node.signal(SIGTERM)
                #expect(try node.waitForExit() == .code(0))
            }
            // One node starts before it is added, the other after.
            try join(3, startsFirst: true)
            try join(4, startsFirst: false)
            let leader = try cluster.waitForLeader(among: members)
            let last = nodes[..<3].first { $0 === leader } ?? nodes[0]
            let others = nodes[..<3].filter { $0 !== last }
            try leave(others[0])
            try join(5, startsFirst: true)
            try leave(others[1])
            try cluster.moveOffice(to: last)
            try leave(last)

            let staying = Array(nodes[3...])
            let next = try cluster.waitForLeader(among: staying)
            let left = try next.members()
            #expect(Set(left.map(\.nodeId)) == Set(staying.map(\.nodeName)))
            #expect(left.allSatisfy { $0.role == "voter" })
            usleep(500_000)
            for node in staying { try node.waitUntilReady() }
            let history = try load.finish(at: staying)
            let gap = history.longestWriteGap
            print("3 to 5 to 3 nodes, all others at the end: \(history.failures); longest gap \(milliseconds(gap)) ms")
            #expect(gap < 10, "a membership change stopped writes")
            try judge(history)

            // Two nodes are a majority of three, but would not be of five or six.
            let witness = try #require(staying.first { $0 !== next })
            staying.first { $0 !== next && $0 !== witness }!.kill()
            _ = try poll(for: "a write with two of three nodes") {
                let leader = try cluster.waitForLeader(among: [next, witness])
                let answer = try? leader.client().request("PUT", "/kv/YQ", body: #"{"value":"eA=="}"#)
                return answer?.status == 200 ? true : nil
            }
        }

        /// Leadership moves from node to node without an election timeout.
        @Test(.tags(.realTime)) func leadershipTransfersToTheNamedNodeWithoutFailedWrites() throws {
            let cluster = ClusterProcess(flags: Self.slowElections)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let load = RecordedLoad(cluster, .init(separatesReads: true))
            defer { load.cancel() }
            load.start(seed: 22)
            let transfers: Int = Repetitions.choose(sample: 3, exhaustive: 9)
            for round in 0..<transfers {
                usleep(300_000)
                let leader = try cluster.waitForLeader()
                let target = cluster.nodes.filter { $0 !== leader }[round % 2]
                let answer = try leader.handOver(to: target)
                #expect(answer.status == 200, "\(answer.text)")
                #expect(target.status()?.isLeader == true, "\(target.nodeName) does not lead")
                #expect(leader.status()?.isLeader == false, "\(leader.nodeName) still leads")
            }
            // Transfer without naming a target.
            let leader = try cluster.waitForLeader()
            #expect(try leader.administer("POST", "leader").status == 200)
            #expect(leader.status()?.isLeader == false)
            usleep(300_000)
            let history = try load.finish()
            let gap = history.longestWriteGap
            print("\(transfers + 1) transfers: \(history.failures); longest gap \(milliseconds(gap)) ms")
            #expect(gap < Self.maxTransferGap)
            #expect(history.failedWrites == 0)
            try judge(history)
        }

        /// Restarts each node in turn, for several rounds. A stopping leader transfers leadership first.
        @Test(.tags(.realTime)) func rollingRestartNeverWaitsForAnElectionTimeout() throws {
            let rounds = Repetitions.count("VIK_ROUNDS", sample: 1, exhaustive: 2)
            let cluster = ClusterProcess(flags: Self.slowElections)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let load = RecordedLoad(cluster, .init(separatesReads: true))
            defer { load.cancel() }
            load.start(seed: 23)
            var leaders = 0
            var slowest = 0.0
            for _ in 0..<rounds {
                for node in cluster.nodes {
                    usleep(200_000)
                    if node.status()?.isLeader == true { leaders += 1 }
                    let start = monotonicNanoseconds()
                    node.signal(SIGTERM)
                    #expect(try node.waitForExit() == .code(0))
                    slowest = max(slowest, secondsSince(start))
                    try node.start()
                    try node.waitUntilReady()
                }
            }
            usleep(200_000)
            let history = try load.finish()
            print(
                "rolling restart, \(rounds) rounds, \(leaders) of \(3 * rounds) stops of a leader, slowest stop \(milliseconds(slowest)) ms: "
                    + "\(history.failures); longest gap \(milliseconds(history.longestWriteGap)) ms between writes, "
                    + "slowest read \(milliseconds(history.slowestRead)) ms")
            #expect(leaders > 0)
            #expect(history.longestWriteGap < Self.maxTransferGap)
            try judge(history)
        }

        /// A member changes address, keeping its directories, while a voter is down. In the end only those two are
        /// left.
        @Test func voterThatMissedAnAddressChangeAsksAnotherMember() throws {
            // A voter that has just been killed must not count as silent before the move.
            let cluster = ClusterProcess(flags: ["-election-timeout", "2000-3000"])
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let others = cluster.nodes.filter { $0 !== leader }
            let away = others[0]
            let moving = others[1]
            away.kill()
            let address = "127.0.0.1:\(Ports.take())"
            let answer = try leader.administer(
                "POST", "members", #"{"node_id":"\#(moving.nodeName)","address":"\#(address)"}"#)
            #expect(answer.status == 200, "\(answer.text)")
            _ = try poll(for: "word of it at the member that moves") {
                try moving.members().first { $0.nodeId == moving.nodeName }?.address == address ? true : nil
            }
            try poll(for: "its restart in \(moving.log)") { moving.log.contains("replication=\(address)") ? () : nil }
            try moving.waitUntilReady()
            try away.start()
            try away.waitUntilReady()
            leader.kill()
            try poll(for: "a write") {
                (try? away.client().request("PUT", "/raw/a", body: "b"))?.status == 200 ? () : nil
            }
        }

        /// A founder is removed and re-added, so its member id no longer matches its `-cluster` entry. It detects this
        /// automatically: while running, after losing its disk, and after downtime.
        @Test func founderThatIsRemovedAndAddedAgainRejoins() throws {
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let node = cluster.nodes.first { $0 !== leader }!
            let port = try #require(try leader.members().first { $0.nodeId == node.nodeName }?.port)
            func replace(_ body: () throws -> Void) throws {
                #expect(try cluster.remove(node, at: cluster.waitForLeader()).status == 200)
                try body()
                try cluster.add(node, at: port)
                try cluster.waitForVoter(node)
                try node.waitUntilReady()
            }
            try replace {}
            node.kill()
            node.wipe()
            try node.start()
            try node.waitUntilReady()
            try replace {
                node.kill()
                try node.start()
                try node.waitUntilServing()
            }
        }

        /// The other voter lacks the entry, so it needs the vote of a node that is asking it who it is.
        @Test(.tags(.realTime)) func leaderThatRestartsDuringItsOwnRemovalCompletesIt() throws {
            let cluster = ClusterProcess(nodes: 2, flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            try cluster.putAtLeader("/raw/before", body: "value")
            let leader = try cluster.waitForLeader()
            let other = try #require(cluster.nodes.first { $0 !== leader })
            other.kill()
            try #require(try cluster.remove(leader, at: leader).json().outcome == "unknown")
            leader.kill()
            for node in cluster.nodes { try node.start() }
            try cluster.putAtLeader("/raw/after", body: "value", among: [other])
            // A node publishes its members only at its next tick.
            try poll(for: "\(other.nodeName) as the only member") {
                try other.members().map(\.nodeId) == [other.nodeName] ? () : nil
            }
        }

        // MARK: Rejections

        @Test func invalidOrUnsafeMembershipChangesAreRejected() throws {
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let followers = cluster.nodes.filter { $0 !== leader }
            func rejected(
                _ status: Int, _ words: String, _ method: String, _ path: String, _ body: String? = nil,
                _ location: SourceLocation = #_sourceLocation
            ) throws {
                let answer = try leader.administer(method, path, body)
                #expect(answer.status == status, "\(answer.text)", sourceLocation: location)
                let error = try answer.json().error ?? ""
                #expect(error.contains(words), "\(answer.text)", sourceLocation: location)
            }

            try rejected(404, "no member is named nobody", "DELETE", "members/nobody")
            try rejected(404, "no member is named nobody", "POST", "members/nobody/promote")
            try rejected(404, "no member is named nobody", "POST", "leader", #"{"node_id":"nobody"}"#)
            try rejected(409, "is the leader already", "POST", "leader", #"{"node_id":"\#(leader.nodeName)"}"#)
            try rejected(409, "is already a voter", "POST", "members/\(followers[0].nodeName)/promote")
            try rejected(400, "address", "POST", "members", #"{"node_id":"node4"}"#)

            // Add the same node twice, then another node at its address. Only the first request succeeds.
            let address = "127.0.0.1:\(Ports.take())"
            let member = #"{"node_id":"node4","address":"\#(address)","voter":false}"#
            #expect(try leader.administer("POST", "members", member).status == 200)
            try rejected(409, "node4 is already at \(address)", "POST", "members", member)
            try rejected(
                409, "\(address) is the address of node4", "POST", "members",
                #"{"node_id":"node5","address":"\#(address)"}"#)
            try rejected(409, "node4 is not a voter", "POST", "leader", #"{"node_id":"node4"}"#)
            try rejected(503, "node4 is not responding", "POST", "members/node4/promote")

            // A follower redirects to the same path on the leader.
            let redirect = try followers[0].administer("DELETE", "members/node4")
            #expect(redirect.status == 307)
            #expect(
                redirect.headers["location"] == "http://\(leader.host):\(leader.apiPort)/cluster/members/node4")

            // One of three voters is down, so removing another would leave only one of two responding.
            let dead = followers[0]
            let living = followers[1]
            dead.kill()
            let silentMs: Int = milliseconds(ClusterProcess.stableLeaderTimeout) + 100
            _ = try poll(for: "silence of \(dead.nodeName)") {
                try leader.members().first { $0.nodeId == dead.nodeName }?.lastContactMs.flatMap {
                    $0 > silentMs ? true : nil
                }
            }
            for node in [living, leader] {
                try rejected(
                    409, "only 1 of the 2 resulting voters are responding, but 2 are needed", "DELETE",
                    "members/\(node.nodeName)")
            }
            try rejected(
                503, "\(dead.nodeName) is not responding", "POST", "leader", #"{"node_id":"\#(dead.nodeName)"}"#)
            #expect(
                try leader.members().map(\.nodeId).sorted() == ["node1", "node2", "node3", "node4"],
                "what was refused changed nothing")
            // The dead follower can be removed, then the live one, but not the last voter.
            for nodeName in [dead.nodeName, living.nodeName, "node4"] {
                let answer = try leader.administer("DELETE", "members/\(nodeName)")
                #expect(answer.status == 200, "\(nodeName): \(answer.text)")
            }
            try rejected(409, "is the only voter", "DELETE", "members/\(leader.nodeName)")
            #expect(try leader.client().request("PUT", "/kv/YQ", body: #"{"value":"eA=="}"#).status == 200)
        }

        /// With `-admin-addr`, cluster changes are rejected at `-addr`, even from the same machine.
        @Test func clusterChangesAreAcceptedOnlyAtTheAdminAddress() throws {
            let directory = TemporaryDirectory()
            let ports = (0..<3).map { _ in (api: Ports.take(), replication: Ports.take(), admin: Ports.take()) }
            let list = ports.map { "127.0.0.1:\($0.replication)" }.joined(separator: ",")
            let cluster = ClusterProcess(
                ports.enumerated().map { index, port in
                    NodeProcess(
                        nodeName: "node\(index + 1)", apiPort: port.api,
                        directory: "\(directory.path)/node\(index + 1)",
                        flags: [
                            "-node-id", "node\(index + 1)", "-cluster", list, "-replication-port",
                            "\(port.replication)", "-admin-addr", "127.0.0.1:\(port.admin)",
                        ] + ClusterProcess.stableLeaderFlags)
                }, in: directory)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let target = try #require(cluster.nodes.first { $0 !== leader })
            for (method, path, body) in [
                ("POST", "leader", #"{"node_id":"\#(target.nodeName)"}"#),
                ("DELETE", "members/\(target.nodeName)", nil),
                ("POST", "members", #"{"node_id":"node4","address":"127.0.0.1:1"}"#),
            ] {
                let answer = try leader.administer(method, path, body)
                #expect(answer.status == 403, "\(method) \(path): \(answer.text)")
                #expect(try answer.json().error?.contains("-admin-addr") == true, "\(answer.text)")
            }
            #expect(leader.status()?.isLeader == true)
            #expect(try leader.members().count == 3)

            let place = try #require(cluster.nodes.firstIndex { $0 === leader })
            let admin = HTTPClient(port: ports[place].admin)
            let answer = try admin.request(
                "POST", "/cluster/leader", body: #"{"node_id":"\#(target.nodeName)"}"#)
            #expect(answer.status == 200, "\(answer.text)")
            #expect(target.status()?.isLeader == true)

            // A redirect from the admin address must point to an address that accepts the request.
            let redirect = try admin.request(
                "POST", "/cluster/leader", body: #"{"node_id":"\#(leader.nodeName)"}"#)
            #expect(redirect.status == 307 || redirect.status == 503, "\(redirect.text)")
            if let location = redirect.headers["location"] {
                let next = try #require(cluster.nodes.firstIndex { $0 === target })
                #expect(
                    !location.contains(":\(ports[next].api)/"), "\(location) is the -addr, where this is forbidden")
            }
        }

        /// Without `-admin-addr`, only callers on the node's own machine can change the cluster.
        @Test(.needs(.ip, .virtualNetwork))
        func remoteClientsCannotChangeTheClusterByDefault() throws {
            let network = try NetworkNamespaces(1)
            defer { extendLifetime(network) }
            let directory = TemporaryDirectory()
            let prefix = try network.prefix(0)
            let cluster = ClusterProcess(
                [
                    NodeProcess(
                        nodeName: "node1", host: network.address(0), apiPort: 8080,
                        directory: directory.path + "/node1",
                        prefix: prefix,
                        // The last -addr wins.
                        flags: ["-addr", ":8080", "-node-id", "node1", "-cluster", "\(network.address(0)):8081"])
                ], in: directory)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let node = try cluster.waitForLeader()
            let member = #"{"node_id":"node2","address":"\#(network.address(1)):8081","voter":false}"#
            for (method, path, body) in [
                ("POST", "members", member), ("DELETE", "members/node1", nil), ("POST", "leader", nil),
                ("POST", "members/node1/promote", nil),
            ] {
                let answer = try node.administer(method, path, body)
                #expect(answer.status == 403, "\(method) \(path): \(answer.text)")
                #expect(try answer.json().error?.contains("on a node's own machine") == true)
            }
            #expect(try node.members().map(\.nodeId) == ["node1"])

            let run = try Finished(
                prefix[0],
                Array(prefix.dropFirst()) + [
                    "curl", "-s", "-w", "%{http_code}", "-X", "POST", "http://127.0.0.1:8080/cluster/members",
                    "-H", "Content-Type: application/json", "-d", member,
                ])
            #expect(run.output.hasSuffix("200"), "\(run.output)\(run.errors)")
            // The reported membership can lag by one tick.
            _ = try poll(for: "node2 among the members") {
                try node.members().contains { $0.nodeId == "node2" } ? true : nil
            }
        }
    }
}
