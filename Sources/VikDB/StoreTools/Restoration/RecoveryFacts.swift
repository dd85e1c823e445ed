import VikWire

/// What `vikdb recover` knows about the copies of a cluster's data.
package struct RecoveryFacts {
    /// The newest state of one cluster that an archive or a backup file can restore.
    package struct Archive {
        package let cluster: ClusterID
        package let last: LogPlace
        /// Nil until that state has been read, which may take long.
        package var configuration: Configuration?
        /// Whether one of its entries was found to differ from that of this machine's log.
        package var hasOtherEntries: Bool = false

        package init(cluster: ClusterID, last: LogPlace) {
            self.cluster = cluster
            self.last = last
        }
    }

    /// What is at another member's address.
    package enum Peer: Equatable, Sendable {
        /// It is down, cut off, or waits without data, since such a node does not open its port.
        case silent(String)
        case empty
        case store(StoreID, LogEnd)
        case successor
        /// Something runs there that may have data: a node of another cluster, or one that rejects the handshake.
        case unknown(String)

        package init(_ reply: Hello, to cluster: ClusterID) {
            if reply.clusterID.succeeds(cluster) {
                self = .successor
            } else if reply.state != .entries {
                self = .empty
            } else if reply.clusterID != cluster, reply.clusterID != .zero {
                self = .unknown("it belongs to another cluster")
            } else {
                self = reply.logEnd.map { .store(reply.store, $0) } ?? .unknown("it does not say what it holds")
            }
        }
    }

    /// A node that takes this one for a member, as it describes itself. Only such a node can retire.
    package struct Dialler {
        package let member: Member
        /// Nil if it is empty.
        package let cluster: ClusterID?

        package init(_ member: Member, cluster: ClusterID?) {
            self.member = member
            self.cluster = cluster
        }
    }

    package let nodeName: String
    /// Nil if it is empty.
    package let store: Store?
    package var archives: [Archive]
    /// By replication address.
    package var peers: [String: Peer] = [:]
    /// Nil until they have had the time to dial.
    package var diallers: [Dialler]?
    /// The other replication addresses in this node's settings.
    package var configuredAddresses: [String] = []

    package init(nodeName: String, store: Store?, archives: [Archive]) {
        self.nodeName = nodeName
        self.store = store
        self.archives = archives
    }

    /// Without repetitions.
    package var clusters: [ClusterID] {
        let all = [store?.configuration.clusterID].compactMap(\.self) + archives.map(\.cluster)
        return Set(all).sorted { $0.description < $1.description }
    }

    /// The latest generation of a cluster that any copy belongs to.
    package func latestGeneration(of cluster: ClusterID) -> ClusterID {
        clusters.reduce(cluster) { $1.succeeds($0) ? $1 : $0 }
    }
}

/// A restored member has no name until its cluster has had a leader.
extension Member {
    package var label: String { nodeName.isEmpty ? address : nodeName }
}
