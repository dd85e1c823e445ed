import VikWire

/// A node's response to `GET /cluster/status`.
package struct NodeReport: Decodable, Sendable {
    package struct Member: Decodable, Comparable, Sendable {
        let memberId: String
        package let nodeId: String
        package let address: String
        package let apiUrl: String?
        package let role: String
        package let leads: Bool
        /// Only the leader reports these fields, and only for the other members.
        package let matchIndex: UInt64?
        package let lag: UInt64?
        /// How long the member has been silent, capped at the time since this leader's election.
        package let silentMs: UInt64?
        package let lastContactMs: UInt64?
        package let snapshotPercent: Int?

        /// Orders members by name, for display.
        package static func < (one: Member, other: Member) -> Bool { one.nodeId < other.nodeId }

        /// A founder has no name until another member has heard from it.
        package var label: String { nodeId.isEmpty ? address : nodeId }

        /// The member's API path.
        package var path: String { Self.path(of: nodeId) }

        /// The API path of the member with this name.
        package static func path(of nodeName: String) -> String {
            let name: String = Hex.percentEncode(nodeName.utf8) { byte in
                byte == UInt8(ascii: "-") || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
                    || (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte | 0x20)
            }
            return "/cluster/members/" + name
        }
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
    /// Nil before the first election.
    package let cluster: String?
    let memberId: String?
    package let leaderId: String?
    package let commitIndex: UInt64?
    /// Empty before the first election.
    package let members: [Member]?
    package let trouble: String?
    package let isLeader: Bool?
    package let term: UInt64?
    package let role: String?
    package let peerSecurity: String?
    package let history: HistoryStatus?
    package let halted: Bool?
    let diskFull: Bool?
    let stale: Bool?
    private let peers: [Peer]?

    /// Nil if the node hangs, or waits to be added.
    var currentPeers: [Peer]? { stale == true ? nil : peers }

    /// Whether the node runs without a cluster's data.
    package var isEmpty: Bool { members?.isEmpty == true }

    /// Such a node serves its API, but opens its replication port only once a majority has confirmed it.
    package var isJoining: Bool { isEmpty && memberId == nil }
}

/// The `history` field of a node's health and status.
package struct HistoryStatus: Decodable, Sendable {
    package let oldest: UInt64
    package let oldestTime: String?
    package let maxSize: Int
}
