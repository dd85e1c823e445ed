import Foundation
import NIOCore
import Testing
import VikClient
import VikClientCommands
import VikCommandLine
import VikTestSupport

/// What `vikdb setup finish` decides in every small state of a cluster. All nodes claim that their links are up, so the
/// links hide no wrong decision.
@Suite struct SetupPlannerTests {
    private enum Node: CaseIterable {
        case down, empty, behind, current, foundedAgain, recovered

        var cluster: String? {
            switch self {
            case .down, .empty: nil
            case .behind, .current: "original"
            case .foundedAgain, .recovered: "\(self)"
            }
        }
    }

    enum Record: CaseIterable {
        case current, beforeFirstFinish, withoutClusterID, withoutLastMember, afterRecovery
    }

    private static let recoveredVersion = 1 << 40

    private static func decode<Value: Decodable>(_ fields: [String: Any?]) -> Value {
        ByteBuffer(bytes: try! JSONSerialization.data(withJSONObject: fields.compactMapValues { $0 })).decoded()!
    }

    private static func inventory(_ record: Record, size: Int) -> Inventory {
        let state = record == .beforeFirstFinish ? "founder" : "member"
        let nodes: [[String: Any]] = (0..<(record == .withoutLastMember ? max(1, size - 1) : size)).map {
            [
                "name": "\($0)", "hosts": ["h\($0)"], "api_port": 1, "replication_port": 2, "state": state,
                "replaces": [String](),
            ]
        }
        let cluster: [String: Any]? =
            switch record {
            case .current, .withoutLastMember: ["id": "original", "version": 1]
            case .afterRecovery: ["id": "recovered", "version": recoveredVersion]
            case .beforeFirstFinish, .withoutClusterID: nil
            }
        return decode(["version": 1, "is_secured": record != .beforeFirstFinish, "nodes": nodes, "cluster": cluster])
    }

    private struct View: Hashable {
        let position: Int
        let node: Node
        let members: [Int]
        let leader: Int?
        /// A member that the leader has never heard from.
        var nameless: Int?

        init(of position: Int, in nodes: [Node]) {
            let alike = nodes.indices.filter { nodes[$0].cluster == nodes[position].cluster }
            self.position = position
            node = nodes[position]
            members = node == .empty ? [] : node == .recovered ? alike : Array(nodes.indices)
            leader = node != .empty && 2 * alike.count > members.count ? alike[0] : nil
        }

        var result: Result<NodeReport, VikError> {
            guard node != .down else { return .failure(VikError(.unavailable, "down")) }
            let list: [[String: Any]] = members.map {
                [
                    "member_id": "\($0)", "node_id": $0 == nameless ? "" : "\($0)", "address": "h\($0):2",
                    "api_url": "https://h\($0):1", "role": "voter", "leads": $0 == leader,
                    "outgoing": ["connected": true], "incoming": ["connected": true],
                ]
            }
            var fields: [String: Any?] = [
                "replication": true, "node_id": "\(position)", "members": list, "cluster": node.cluster,
            ]
            fields["commit_index"] = node == .recovered ? recoveredVersion : node == .behind ? 5 : 9
            fields["is_leader"] = position == leader
            fields["leader_id"] = leader.map { "\($0)" }
            if node != .empty { fields.merge(["member_id": "\(position)", "peers": list]) { $1 } }
            return .success(decode(fields))
        }
    }

    private struct Run {
        var reports: [View: Result<NodeReport, VikError>] = [:]

        /// Carries out the steps, and returns the last, with the clusters of the nodes that it has surveyed.
        mutating func finish(_ nodes: inout [Node], _ start: Inventory) -> (
            step: SetupPlanner.Step, clusters: Set<String>
        ) {
            var inventory = start
            while true {
                let responses = inventory.current.map { node -> ClusterSurvey.Response in
                    let view = View(of: Int(node.name)!, in: nodes)
                    if reports[view] == nil { reports[view] = view.result }
                    return (node.target, reports[view]!)
                }
                let clusters = Set(inventory.current.compactMap { nodes[Int($0.name)!].cluster })
                switch SetupPlanner(inventory, ClusterSurvey(responses)).nextStep(
                    hasTokens: clusters != ["foundedAgain"])
                {
                case .record(let observed) where clusters.count == 1: inventory = observed
                case .change(.add(let node)) where clusters == ["recovered"] && nodes[Int(node.name)!] == .empty:
                    nodes[Int(node.name)!] = .recovered
                case let step: return (step, clusters)
                }
            }
        }
    }

    @Test func founderThatMovedBeforeItsFirstContactIsNeitherDroppedNorAddedTwice() throws {
        let nodes: [[String: Any]] = (0..<3).map {
            [
                "name": "\($0)", "hosts": [$0 == 2 ? "new" : "h\($0)"], "api_port": 1, "replication_port": 2,
                "state": "member", "replaces": [String](), "former_address": $0 == 2 ? "h2:2" : NSNull(),
            ]
        }
        let inventory: Inventory = Self.decode([
            "version": 1, "is_secured": false, "nodes": nodes, "cluster": ["id": "original", "version": 1],
        ])
        let responses = inventory.current.enumerated().map { position, node in
            var view = View(of: position, in: [.current, .current, .current])
            view.nameless = 2
            return (node.target, position == 2 ? View(of: 2, in: [.current, .current, .empty]).result : view.result)
        }
        let step = SetupPlanner(inventory, ClusterSurvey(responses)).nextStep(hasTokens: false)
        let obstacles = if case .wait(let obstacles) = step { obstacles } else { [SetupObstacle]() }
        #expect(obstacles.contains(.movedBeforeJoining(inventory.current[2], from: "h2:2")), "\(step)")
    }

    @Test(.needsReleaseBuild, arguments: [1, 3, 5], Record.allCases)
    func onlyTheRecordedClusterOrItsSuccessorIsEverReadyAndNeverBesideAnother(size: Int, record: Record) {
        let states = (0..<size).reduce([[Node]()]) { states, _ in
            states.flatMap { state in Node.allCases.map { state + [$0] } }
        }
        let inventory = Self.inventory(record, size: size)
        var acceptable: Set = ["recovered"]
        if record != .afterRecovery { acceptable.insert("original") }
        if record == .beforeFirstFinish { acceptable.insert("foundedAgain") }
        var run = Run()
        var ready: Set<String> = []
        let wrong = states.first { state in
            var nodes = state
            let (step, clusters) = run.finish(&nodes, inventory)
            switch step {
            case .complete:
                ready.formUnion(clusters)
                // These two records may rightly lack a node, or list one that was removed since.
                let needsAllNodes = record != .withoutLastMember && record != .afterRecovery
                return clusters.count != 1 || (needsAllNodes && nodes.contains(.down))
            case .wait(let obstacles):
                guard case .cannotFound = obstacles.last else { return obstacles.isEmpty }
                return record != .beforeFirstFinish || nodes.contains { $0 != .empty }
            case .stop: return clusters.isSubset(of: acceptable)
            case .record, .change: return true
            }
        }
        #expect(wrong == nil)
        #expect(ready == acceptable)
    }

    @Test(arguments: [Record.current, .withoutClusterID]) func emptyNodesAreAddedToARecoveredCluster(record: Record) {
        var nodes: [Node] = [.empty, .recovered, .down]
        var run = Run()
        _ = run.finish(&nodes, Self.inventory(record, size: 3))
        #expect(nodes == [.recovered, .recovered, .down])
    }
}
