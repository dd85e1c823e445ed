import Logging
import NIOCore
import VikNode
import VikPlatform
import VikWire

/// A node's identity in its cluster, and the peers it dials until its log names the members. Determined once, at
/// startup.
package struct OwnMember: Sendable {
    package let id: MemberID
    /// Where it listens; nil for a single node.
    package let address: HostPort?
    package let peers: [(member: MemberID, address: HostPort)]
    /// The addresses of the founders, including this node, if neither its store nor a member knows a cluster.
    package let founders: [String]
    /// The configuration from the cluster's response, if the node had to ask.
    package private(set) var joined: Configuration?
    /// Where the address comes from, for errors about it.
    let source: AddressSource

    /// Looks in this order: for the member that the cluster has named, if the node had to ask; for the one with this
    /// store or name in the stored configuration; for the founder with an address of this machine (invariant 12).
    ///
    /// - Parameters:
    ///   - stored: the configuration in the stores.
    ///   - joined: the cluster's response, if the node had to ask.
    package static func find(
        _ settings: NodeSettings, store: StoreID, stored: Configuration?, joined: JoinedMember?, logger: Logger,
        isLocal: @escaping OwnAddress.HostCheck = SystemHosts.isBindable
    ) throws(StartError) -> OwnMember {
        guard let replication = settings.replication else { return try alone(store: store, stored: stored) }
        if let joined {
            guard stored == nil || stored!.clusterID == joined.configuration.clusterID else {
                throw .flags("these directories belong to a different cluster from the one at -join")
            }
            var own = try OwnMember(joined.configuration.member(joined.id)!, of: joined.configuration)
            own.joined = joined.configuration
            return own
        }
        let stored = stored.map { configuration in
            for address in replication.addressChanges.unknown(among: configuration.members) {
                logger.warning(
                    "-new-addresses names an address that no member had", metadata: ["address": "\(address)"])
            }
            return Configuration(
                clusterID: configuration.clusterID,
                members: replication.addressChanges.applied(to: configuration.members), level: configuration.level)
        }
        if let stored {
            let member = try StoredIdentity.member(of: store, replication.nodeName, isReplicated: true, in: stored)
            if let member, member.address == Member.loneAddress {
                return try promoteStandalone(member, replication, isLocal)
            }
            warnOfDifference(replication, stored, logger)
            if let member { return try OwnMember(member, of: stored) }
        }
        switch replication.start {
        case .joining: preconditionFailure("a node that joins has asked who it is")
        case .bootstrap(let founders):
            let own = try OwnAddress.find(
                in: founders.cluster, port: founders.port, advertised: founders.advertised, isLocal: isLocal)
            guard let stored else {
                return OwnMember(
                    id: .founder(address: own.description), address: own,
                    peers: founders.cluster.filter { $0 != own }.map { (.founder(address: $0.description), $0) },
                    founders: founders.cluster.map(\.description), source: .cluster)
            }
            // If the bootstrap skipped this node, its store and name may not be on record yet.
            guard let member = stored.members.first(where: { $0.address == own.description }) else {
                throw .flags(
                    "\(replication.nodeName) is no member of the stored cluster "
                        + "(\(stored.members.map { "\($0.nodeName) at \($0.address)" }.joined(separator: ", "))): it was "
                        + "removed, or has not been added yet. To add it, start it with -join instead of -cluster")
            }
            try StoredIdentity.check(member, replication.nodeName, isReplicated: true, in: stored)
            return try OwnMember(member, of: stored)
        }
    }

    /// Members in the transport's form. Only a single node, which has no peers, has no address.
    static func peers(_ members: [Member]) -> [(member: MemberID, address: HostPort)] {
        members.compactMap { member in
            (try? HostPort.parse(member.address)).map { (member.id, $0) }
        }
    }

    private static func alone(store: StoreID, stored: Configuration?) throws(StartError) -> OwnMember {
        guard let stored else {
            return OwnMember(
                id: .founder(address: Member.loneAddress), address: nil, peers: [], founders: [Member.loneAddress],
                source: .cluster)
        }
        guard let own = try StoredIdentity.member(of: store, Member.loneName, isReplicated: false, in: stored) else {
            throw .flags("these directories belong to a cluster: start the node with its -node-id and -cluster")
        }
        return OwnMember(id: own.id, address: nil, peers: [], founders: [], source: .cluster)
    }

    /// A standalone node becomes a single-member cluster, to which others can be added.
    private static func promoteStandalone(
        _ member: Member, _ replication: NodeSettings.Replication, _ isLocal: @escaping OwnAddress.HostCheck
    ) throws(StartError) -> OwnMember {
        let own: HostPort
        switch replication.start {
        case .joining(let join):
            // That is how `vikdb setup` installs the only member of a cluster.
            guard join.members.count == 1,
                let address = try? OwnAddress.find(
                    in: join.members, port: join.port, advertised: join.advertised, isLocal: { isLocal($0) == true })
            else {
                throw .flags(
                    "these directories hold a standalone node's data, so it cannot join a cluster: start it with only "
                        + "its own address in -cluster, then add the other nodes to it; or join with other directories")
            }
            own = address
        case .bootstrap(let founders):
            guard founders.cluster.count == 1 else {
                throw .flags(
                    "these directories hold a standalone node's data, which the other nodes in -cluster lack: start it "
                        + "with only its own address, then add the others to it")
            }
            own = try OwnAddress.find(
                in: founders.cluster, port: founders.port, advertised: founders.advertised, isLocal: isLocal)
        }
        return OwnMember(id: member.id, address: own, peers: [], founders: [], source: .cluster)
    }

    private static func warnOfDifference(
        _ replication: NodeSettings.Replication, _ stored: Configuration, _ logger: Logger
    ) {
        guard case .bootstrap(let founders) = replication.start,
            Set(stored.members.map(\.address)) != Set(founders.cluster.map(\.description))
        else { return }
        logger.warning(
            "-cluster differs from the stored configuration, which takes precedence",
            metadata: ["stored": "\(stored.members.map(\.address).joined(separator: ","))"])
    }

    private init(
        id: MemberID, address: HostPort?, peers: [(member: MemberID, address: HostPort)], founders: [String],
        source: AddressSource
    ) {
        self.id = id
        self.address = address
        self.peers = peers
        self.founders = founders
        self.source = source
    }

    private init(_ member: Member, of configuration: Configuration) throws(StartError) {
        guard let address = try? HostPort.parse(member.address) else {
            throw .flags("the cluster has no replication address for \(member.nodeName)")
        }
        self.init(
            id: member.id, address: address,
            peers: Self.peers(configuration.members.filter { $0.id != member.id }), founders: [],
            source: .record(of: member.nodeName, at: address))
    }
}

extension AddressSource {
    fileprivate static let cluster = AddressSource(name: "-cluster")

    /// The address that the cluster has recorded for a member.
    fileprivate static func record(of nodeName: String, at address: HostPort) -> AddressSource {
        // A member that has never started has no name yet, by which it could be moved.
        guard !nodeName.isEmpty else {
            return AddressSource(
                name: "the recorded address of this member",
                advice: "If these directories were restored for another machine, move them there. If this one has a "
                    + "new address, start all nodes with -new-addresses")
        }
        let new = "NEW-HOST:\(address.port)"
        return AddressSource(
            name: "the recorded address of \(nodeName)",
            advice: """
                If only this machine has a new address, run "vikdb add \(nodeName.shellQuoted) \(new)" at a \
                running member, and start this node with -new-addresses \(address.description.shellQuoted)=\(new); with \
                TLS, its certificates must name NEW-HOST. If all machines have moved, start all nodes with \
                -new-addresses. If this is not \(nodeName), start it with its own -node-id. Never start a copy of a \
                machine that is still a member: it would take that member's place
                """)
    }
}

/// A member's response to a joining node.
package struct JoinedMember: Equatable, Sendable {
    package let id: MemberID
    /// Contains that member.
    package let configuration: Configuration

    package init(id: MemberID, configuration: Configuration) {
        self.id = id
        self.configuration = configuration
    }
}

/// Finds a node in its stored configuration, and checks its flags against that (invariant 8).
enum StoredIdentity {
    /// The member with this store, or else the one with this name.
    static func member(
        of store: StoreID, _ nodeName: String, isReplicated: Bool, in stored: Configuration
    ) throws(StartError) -> Member? {
        let found = stored.members.first { $0.store == store } ?? stored.members.first { $0.nodeName == nodeName }
        if let found { try check(found, nodeName, isReplicated: isReplicated, in: stored) }
        return found
    }

    /// Throws if `member` must not be started with these flags.
    static func check(
        _ member: Member, _ nodeName: String, isReplicated: Bool, in stored: Configuration
    ) throws(StartError) {
        guard isReplicated else {
            // The only member of a cluster may run standalone.
            guard member.address == Member.loneAddress || stored.members.count == 1 else {
                throw .flags(
                    "these directories belong to the member \(member.nodeName) at \(member.address), not a standalone node: "
                        + "start it with its -node-id and -cluster, or with other directories")
            }
            return
        }
        // A standalone node may become a member.
        guard member.address != Member.loneAddress else { return }
        guard member.nodeName.isEmpty || member.nodeName == nodeName else {
            throw .flags(
                "these directories belong to the member \(member.nodeName) at \(member.address), not to -node-id "
                    + "\(nodeName): start it with its own -node-id, or with its own -wal-path and -sstable-dir")
        }
        if let other = stored.members.first(where: { $0.nodeName == nodeName && $0.id != member.id }) {
            throw .flags("-node-id \(nodeName) is taken by the member at \(other.address)")
        }
    }
}
