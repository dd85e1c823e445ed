/// What a node's `/cluster/status` says about its links and its members.
package struct NodeReport: Decodable, Sendable {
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
    let replication: Bool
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
}
