/// What a node's `/cluster/status` says about its links and its members.
package struct NodeReport: Decodable, Sendable {
    package typealias Response = (endpoint: APITarget, result: Result<NodeReport, VikError>)

    package struct Member: Decodable, Sendable {
        let memberId: String
        let nodeId: String
        let address: String
        let role: String
    }

    package struct Link: Decodable, Equatable, Sendable {
        let connected: Bool
        let cause: String?
        let diagnosis: String?
    }

    package struct Peer: Decodable, Sendable {
        let memberId: String
        let nodeId: String?
        let address: String
        let outgoing: Link
        let incoming: Link
    }

    package let nodeId: String?
    package let warnings: [String]?
    package let replication: Bool
    /// Nil before the first election, and before version 0.7.
    package let cluster: String?
    let memberId: String?
    let leaderId: String?
    let commitIndex: UInt64?
    /// Empty before the first election.
    let members: [Member]?
    let trouble: String?
    private let stale: Bool?
    private let peers: [Peer]?

    /// Nil if the node hangs, waits to be added, or runs a version before 0.7.
    var currentPeers: [Peer]? { stale == true ? nil : peers }

    /// A sentence that names two endpoints which differ in their cluster or their tokens; nil if none are known.
    package static func clusterMismatch(among responses: [Response]) -> String? {
        var known: [(endpoint: APITarget, report: NodeReport)] = []
        var denying: [APITarget] = []
        for (endpoint, result) in responses {
            switch result {
            case .success(let report) where report.cluster != nil: known.append((endpoint, report))
            case .failure(let error) where error.code == .unauthorized: denying.append(endpoint)
            case .success, .failure: break
            }
        }
        guard let first = known.first else { return nil }
        if let other = denying.first {
            return "\(other) denies the access that \(first.endpoint) grants. It may belong to another cluster, be "
                + "behind, or have another root token."
        }
        guard let other = known.first(where: { $0.report.cluster != first.report.cluster }) else { return nil }
        let names = [first, other].map { "\($0.endpoint)" + ($0.report.replication ? "" : " (standalone)") }
        return "\(names[0]) and \(names[1]) belong to different clusters, each with its own data. Check the addresses, "
            + "and each node's -node-id and -cluster."
    }
}
