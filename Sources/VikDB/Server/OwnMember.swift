import Logging
import VikNode
import VikPlatform
import VikWire

/// A node's identity in its cluster, and the peers it dials until its log names the members. The ``StartPlanner``
/// determines it once, at startup.
package struct OwnMember: Sendable {
    /// Flags that the stores have overruled.
    package enum Warning: Equatable, Sendable {
        case mistyped(HostPort)
        case outdatedCluster(stored: [String])
    }

    package let id: MemberID
    package let nodeName: String
    /// Where it listens; nil for a single node.
    package private(set) var address: HostPort?
    package internal(set) var peers: [(member: MemberID, address: HostPort)] = []
    /// The addresses of the founders, including this node, if neither its store nor a member knows a cluster.
    package internal(set) var founders: [String] = []
    package internal(set) var bootstrapWithout: [String] = []
    /// The configuration from the cluster's response, if the node had to ask.
    package internal(set) var joined: Configuration?
    /// The members to ask first, should the node come to doubt its identity.
    package private(set) var contacts: [HostPort] = []
    /// Whether its flags say where it listens, as `-cluster` does. Otherwise the cluster decides.
    package private(set) var keepsAddress: Bool = true
    package internal(set) var warnings: [Warning] = []
    var addressChanges = AddressChanges()
    private var movedAt: LogIndex = 0
    /// Where the address comes from, for errors about it.
    private(set) var source = AddressSource(name: "-cluster")

    init(id: MemberID, nodeName: String, address: HostPort?) {
        self.id = id
        self.nodeName = nodeName
        self.address = address
    }

    init(_ member: Member, named nodeName: String, of configuration: Configuration) throws(StartError) {
        guard let address = try? HostPort.parse(member.address) else {
            throw .flags("the cluster has no replication address for \(member.nodeName)")
        }
        self.init(id: member.id, nodeName: nodeName, address: address)
        peers = Self.peers(configuration.members.filter { $0.id != member.id })
        source = .record(of: member.nodeName, at: address)
    }

    mutating func follow(_ move: OwnMove) {
        address = move.address
        movedAt = move.index
        source = .record(of: nodeName, at: move.address)
    }

    func knowing(_ contacts: [HostPort], keepsAddress: Bool) -> OwnMember {
        var own: OwnMember = self
        own.contacts = contacts
        own.keepsAddress = keepsAddress
        return own
    }

    /// Members in the transport's form. Only a single node, which has no peers, has no address.
    static func peers(_ members: [Member]) -> [(member: MemberID, address: HostPort)] {
        members.compactMap { member in
            (try? HostPort.parse(member.address)).map { (member.id, $0) }
        }
    }

    /// What the shell needs to know.
    package func identity(
        _ flags: NodeSettings.Replication?, store: StoreID, apiAddress: APIAddress, hasRootToken: Bool,
        lacksRootToken: Bool = false
    ) -> NodeIdentity {
        var member = MemberIdentity(id: id, store: store, nodeName: nodeName, address: address, apiAddress: apiAddress)
        member.hasRootToken = hasRootToken
        member.lacksRootToken = lacksRootToken
        var identity = NodeIdentity(
            member, cluster: founders, bootstrapWithout: bootstrapWithout, joined: joined,
            addressChanges: addressChanges)
        identity.movedAt = movedAt
        switch flags?.start {
        case .bootstrap(let founders): identity.contacts = founders.cluster
        case .joining(let join): identity.contacts = join.members
        case nil: break
        }
        return identity
    }

    package func logWarnings(to logger: Logger) {
        for warning in warnings {
            switch warning {
            case .mistyped(let address):
                logger.warning(
                    "-new-addresses names an address that no member had", metadata: ["address": "\(address)"])
            case .outdatedCluster(let stored):
                logger.warning(
                    "-cluster differs from the stored configuration, which takes precedence",
                    metadata: ["stored": "\(stored.joined(separator: ","))"])
            }
        }
    }
}

extension AddressSource {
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
                -new-addresses. If this is not \(nodeName), start it with its own -node-id
                """)
    }
}
