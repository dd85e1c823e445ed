import Foundation
import NIOCore
import Testing
import VikClient
import VikCommandLine

/// What operators are told about broken links, given the reports of some nodes.
@Suite struct LinkMapTests {
    /// Nodes `n1`, `n2`, … at the addresses `host1:1`, `host2:1`, …
    private struct Cluster {
        var size = 3
        var learners: Set<Int> = []
        /// Nodes that report no links, as while they wait to be added.
        var withoutLinks: Set<Int> = []
        var hasMembers = true
        /// Additional fields of some nodes' reports.
        var fields: [Int: [String: Any]] = [:]
        private var causes: [[Int]: String] = [:]

        init(size: Int = 3) { self.size = size }

        mutating func block(_ sender: Int, _ receiver: Int, _ cause: String = "timeout") {
            causes[[sender, receiver]] = cause
        }

        mutating func isolate(_ node: Int, _ cause: String) {
            for other in 1...size where other != node {
                block(node, other, cause)
                block(other, node, cause)
            }
        }

        /// - Parameter nodes: those whose reports arrive; all if there are none.
        func map(from nodes: Int...) throws -> LinkMap {
            LinkMap(try (nodes.isEmpty ? Array(1...size) : nodes).map(report))
        }

        func report(of node: Int) throws -> NodeReport {
            var status: [String: Any] = [
                "replication": true, "node_id": "n\(node)", "commit_index": hasMembers ? 5 : 0,
            ]
            status["members"] = hasMembers ? (1...size).map(member) : []
            if !withoutLinks.contains(node) {
                status["member_id"] = "\(node)"
                status["peers"] = (1...size).filter { $0 != node }.map { peer($0, of: node) }
            }
            status.merge(fields[node] ?? [:]) { $1 }
            let body = ByteBuffer(bytes: try JSONSerialization.data(withJSONObject: status))
            return try #require(body.decoded(as: NodeReport.self))
        }

        private func member(_ node: Int) -> [String: Any] {
            let role = learners.contains(node) ? "learner" : "voter"
            return [
                "member_id": "\(node)", "node_id": "n\(node)", "address": "host\(node):1", "role": role, "leads": false,
            ]
        }

        private func peer(_ peer: Int, of node: Int) -> [String: Any] {
            let outgoing = causes[[node, peer]]
            let incoming = causes[[peer, node]]
            let up: [String: Any] = ["connected": true]
            var fields: [String: Any] = [
                "member_id": "\(peer)", "address": "host\(peer):1", "outgoing": up, "incoming": up,
            ]
            if outgoing == nil || incoming == nil { fields["node_id"] = "n\(peer)" }
            if let outgoing {
                fields["outgoing"] = ["connected": false, "cause": outgoing, "diagnosis": outgoing] as [String: Any]
            }
            if incoming != nil { fields["incoming"] = ["connected": false, "diagnosis": "unheard"] as [String: Any] }
            return fields
        }
    }

    @Test func linksAreJudgedAsOnTheWebPage() throws {
        struct Case: Decodable {
            let rule: String
            let size: Int
            let broken: [[Int]]
            let reporting: [Int]
            let joining: Int?
            let down: [String]
            let fatal: [String]
        }
        let file = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../Fixtures/links.json")
        for example in try JSONDecoder().decode([Case].self, from: Data(contentsOf: file)) {
            var cluster = Cluster(size: example.size)
            for link in example.broken { cluster.block(link[0], link[1]) }
            if let node = example.joining {
                cluster.fields[node] = ["members": [Int](), "member_id": NSNull(), "peers": NSNull()]
            }
            let map = LinkMap(try example.reporting.map(cluster.report))
            let fatal = map.smallestFatalLosses.map { $0.map(\.label).joined(separator: " ") }
            #expect(map.nodes.filter(map.isDown).map(\.label) == example.down, "\(example.rule)")
            #expect(fatal.sorted() == example.fatal, "\(example.rule)")
        }
    }

    @Test(arguments: [1, 2, 3, 5]) func workingLinksAreNotMentioned(size: Int) throws {
        let map = try Cluster(size: size).map()
        #expect(map.problems == [] && map.notes == [] && map.warnings == [] && map.isComplete)
    }

    @Test(arguments: [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)])
    func oneBrokenDirectionMakesTheThirdNodeIndispensable(sender: Int, receiver: Int) throws {
        var cluster = Cluster()
        cluster.block(sender, receiver)
        let map = try cluster.map()
        let failure = "n\(sender) cannot reach n\(receiver) at host\(receiver):1 (timeout)."
        #expect(map.problems == ["\(failure) Losing n\(6 - sender - receiver) would stop the cluster."])
        #expect(!map.isComplete)
    }

    @Test func nodeWhoseReportCannotBeRelayedIsNotDown() throws {
        var cluster = Cluster()
        cluster.block(3, 2)
        let map = try cluster.map(from: 2)
        #expect(map.relays.map { "\($0.relay) to \($0.target)" } == ["n2 to n1"])
        #expect(
            try cluster.map(from: 1, 2).problems == [
                "n3 cannot reach n2 at host2:1 (unheard). Losing n1 would stop the cluster."
            ])
    }

    @Test func nodeThatIsDownGetsOneSentence() throws {
        var cluster = Cluster()
        cluster.isolate(3, "refused")
        cluster.block(2, 3, "timeout")
        #expect(
            try cluster.map(from: 1, 2).problems == [
                "n3 is down or cut off: n1 and n2 cannot reach it at host3:1 (refused). "
                    + "Losing n1 or n2 would stop the cluster."
            ])
    }

    @Test func nodeThatRejectsItsPeersIsNotDown() throws {
        var cluster = Cluster()
        cluster.isolate(3, "secret")
        let consequence = "Losing n1 or n2 would stop the cluster."
        #expect(
            try cluster.map(from: 1, 2).problems == ["n1 and n2 cannot reach n3 at host3:1 (secret). \(consequence)"])
        #expect(
            try cluster.map().problems == [
                "n1 and n2 cannot reach n3 at host3:1, nor the reverse (secret). \(consequence)"
            ])
    }

    @Test func differentCausesAreReportedSeparately() throws {
        var cluster = Cluster()
        cluster.isolate(3, "rejected")
        cluster.block(1, 3, "certificate")
        #expect(
            try cluster.map().problems == [
                "n3 cannot reach n1 at host1:1 (rejected).", "n1 cannot reach n3 at host3:1 (certificate).",
                "n2 cannot reach n3 at host3:1, nor the reverse (rejected). Losing n1 or n2 would stop the cluster.",
            ])
    }

    @Test func ringOfBrokenDirectionsElectsNobody() throws {
        var cluster = Cluster()
        for (sender, receiver) in [(1, 2), (2, 3), (3, 1)] { cluster.block(sender, receiver) }
        let problems = try cluster.map().problems
        #expect(problems.count == 3 && problems[2].hasSuffix(" The voters that respond cannot elect a leader."))
    }

    @Test func lastSurvivorReportsEachLostNodeOnce() throws {
        var cluster = Cluster()
        for node in [2, 3] { cluster.isolate(node, "refused") }
        let map = try cluster.map(from: 1)
        #expect(
            map.problems == [
                "n2 is down or cut off: n1 cannot reach it at host2:1 (refused).",
                "n3 is down or cut off: n1 cannot reach it at host3:1 (refused). "
                    + "The voters that respond cannot elect a leader.",
            ])
        #expect(!map.mayHaveLeader)
    }

    @Test func nodeThatHearsNobodyCannotRuleOutALeader() throws {
        var cluster = Cluster()
        for sender in [1, 2] { cluster.block(sender, 3) }
        let map = try cluster.map(from: 3)
        #expect(
            map.problems == ["n1 and n2 cannot reach n3 at host3:1 (unheard). Losing n1 or n2 would stop the cluster."])
        #expect(map.mayHaveLeader)
    }

    @Test func fiveVotersLoseToleranceOnlyWhenNoCandidateRemains() throws {
        var cluster = Cluster(size: 5)
        // Any three nodes still include one that reaches the other two.
        cluster.block(1, 2)
        #expect(try cluster.map().problems == ["n1 cannot reach n2 at host2:1 (timeout)."])
        cluster.block(3, 2)
        #expect(
            try cluster.map().problems == [
                "n1 and n3 cannot reach n2 at host2:1 (timeout). The cluster can lose 1 voter instead of 2."
            ])
        // Only n5 still reaches more than one other node.
        for (sender, receiver) in [(4, 2), (1, 3), (1, 4)] { cluster.block(sender, receiver) }
        #expect(try cluster.map().problems.last?.hasSuffix(". Losing n5 would stop the cluster.") == true)
    }

    @Test func learnersAreReportedButNeverCounted() throws {
        var cluster = Cluster(size: 4)
        cluster.learners = [4]
        cluster.block(4, 1)
        #expect(try cluster.map().problems == ["n4 cannot reach n1 at host1:1 (timeout)."])
        cluster.block(3, 2)
        #expect(
            try cluster.map().problems.last
                == "n3 cannot reach n2 at host2:1 (timeout). Losing n1 would stop the cluster.")
    }

    @Test func reportIsFetchedOverALinkThatIsKnownToWork() throws {
        var cluster = Cluster()
        cluster.withoutLinks = [1]
        #expect(try cluster.map(from: 1, 2).relays.map(\.relay) == ["n2"])
        #expect(try cluster.map(from: 1).relays.map(\.relay) == ["n1", "n1"])
    }

    @Test func nodeThatHangsBehindOpenConnectionsIsAProblem() throws {
        var cluster = Cluster()
        #expect(
            try cluster.map(from: 1, 2).problems == [
                "n3 does not report its status: it hangs, or a link has just broken."
            ])
        cluster.fields[3] = ["stale": true, "trouble": "the node hangs"]
        let map = try cluster.map()
        #expect(map.problems == ["n3: the node hangs"] && map.notes == [] && !map.isComplete)
    }

    @Test func foundersGoByTheirAddressesBeforeTheFirstElection() throws {
        var cluster = Cluster()
        cluster.hasMembers = false
        #expect(try cluster.map().isComplete)
        cluster.isolate(3, "timeout")
        #expect(
            try cluster.map(from: 1, 2).problems == ["host3:1 is down or cut off: n1 and n2 cannot reach it (timeout)."]
        )
    }

    @Test func newestMembershipDecidesWhoseLinksMatter() throws {
        var before = Cluster(size: 4)
        before.isolate(4, "rejected")
        before.fields[4] = ["commit_index": 4]
        let map = LinkMap(try [before.report(of: 4)] + (1...3).map(Cluster().report))
        #expect(map.problems == [] && map.isComplete)
        #expect(map.notes == ["n4 is not a member, so it has no links to check."])
    }

    @Test func nodeThatWaitsToBeAddedProvesNothing() throws {
        var cluster = Cluster()
        cluster.hasMembers = false
        cluster.withoutLinks = [3]
        let map = try cluster.map(from: 3)
        #expect(map.problems == ["n3 is not a member, so it has no links to check."] && !map.isComplete)
    }

    @Test func membersThatWaitToJoinDoNotCountTowardsAMajority() throws {
        var cluster = Cluster()
        cluster.withoutLinks = [2, 3]
        for node in [2, 3] {
            cluster.isolate(node, "refused")
            cluster.fields[node] = ["members": [String]()]
        }
        let map = try cluster.map()
        let waits = "has no data and is waiting to join; its log says why."
        #expect(map.problems == ["n2 \(waits)", "n3 \(waits) The voters that respond cannot elect a leader."])
        #expect(map.notes == [])
    }

    @Test func warningThatNodesShareAppearsOnce() throws {
        var cluster = Cluster()
        cluster.fields = [1: ["warnings": ["CA"]], 3: ["warnings": ["certificate", "CA"]]]
        #expect(try cluster.map().warnings == ["n1 and n3: CA", "n3: certificate"])
    }

    @Test(arguments: 0..<64) func oneOfThreeIsNeededUnlessTheOthersAreLinkedOrNobodyIs(brokenLinks: Int) throws {
        var cluster = Cluster()
        for (bit, link) in [(2, 3), (3, 2), (1, 2), (2, 1), (1, 3), (3, 1)].enumerated()
        where brokenLinks & 1 << bit != 0 {
            cluster.block(link.0, link.1)
        }
        let areOthersLinked = brokenLinks & 0b11 == 0
        let hasPartner = brokenLinks & 0b1100 == 0 || brokenLinks & 0b110000 == 0
        #expect(try cluster.map().isNeeded("n1") == (hasPartner && !areOthersLinked))
    }

    private enum Voter: CaseIterable { case healthy, behind, full, troubled, down }

    /// Every state of four other voters, with all reports and with one of them missing.
    @Test func nodeMayStopOnlyIfReportsProveThatNoServiceIsLost() throws {
        let states = (2...5).reduce([[Voter]()]) { states, _ in
            states.flatMap { state in Voter.allCases.map { state + [$0] } }
        }
        let fields: [Voter: [String: Any]] = [
            .behind: ["commit_index": 4], .full: ["disk_full": true], .troubled: ["trouble": "hangs"],
        ]
        for others in states {
            var cluster = Cluster(size: 5)
            for (node, voter) in zip(2..., others) {
                cluster.fields[node] = fields[voter]
                if voter == .down { cluster.isolate(node, "refused") }
            }
            func count(_ kinds: Voter...) -> Int { others.count(where: kinds.contains) }
            let losesReads = count(.down) <= 2 && count(.healthy, .full) < 3
            let losesWrites = count(.down, .full) <= 2 && count(.healthy) < 3
            let reports = try (1...5).filter { $0 == 1 || others[$0 - 2] != .down }.map(cluster.report)
            #expect(LinkMap(reports).isNeeded("n1", recentIndex: 5) == (losesReads || losesWrites), "\(others)")
            guard losesReads || losesWrites else { continue }
            #expect(LinkMap(reports.dropLast()).isNeeded("n1", recentIndex: 5), "\(others)")
        }
    }
}
