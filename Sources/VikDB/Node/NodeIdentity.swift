import VikWire

/// A node's identity, and the peers it knows before its log names any members. Constant while the node runs.
package struct NodeIdentity: Sendable {
    package let member: MemberIdentity
    /// The founders of the cluster; empty if the store already belongs to one, or is to join one.
    package let founders: [Bootstrap.Founder]
    /// The configuration that a member sent when this node asked to join; nil if it did not ask.
    package let joined: Configuration?
    let addressChanges: AddressChanges
    /// `-join` or `-cluster`.
    package var contacts: [HostPort] = []
    /// The index of the configuration that has its address, if an earlier process has learned that from another member.
    package var movedAt: LogIndex = 0

    /// - Parameters:
    ///   - cluster: all entries of `-cluster`, including this node's own, if it may have to bootstrap the cluster.
    ///   - bootstrapWithout: entries that the first start does not wait for.
    package init(
        _ member: MemberIdentity, cluster: [String], bootstrapWithout: [String] = [], joined: Configuration? = nil,
        addressChanges: AddressChanges = AddressChanges()
    ) {
        self.addressChanges = addressChanges
        self.member = member
        self.joined = joined
        self.founders = cluster.map {
            Bootstrap.Founder(
                id: .founder(address: $0), address: $0, isOptional: bootstrapWithout.contains($0))
        }
        precondition(
            founders.isEmpty || founders.contains { $0.id == member.id }, "a founder is a member of its own cluster")
    }

    /// False for a single node, which has no `-node-id`.
    package var isReplicated: Bool { member.address != nil }

    /// Changes that the log does not record yet: the address of a formerly standalone node, and changed addresses.
    func relocations(in configuration: Configuration, by changes: AddressChanges) -> [Relocation] {
        zip(configuration.members, changes.applied(to: configuration.members)).compactMap { known, present in
            if known.id == member.id, known.address == Member.loneAddress {
                return member.address.map {
                    Relocation(member: known.id, nodeName: member.nodeName, address: $0.description)
                }
            }
            return present == known
                ? nil : Relocation(member: known.id, nodeName: known.nodeName, address: present.address)
        }
    }

    /// The peers to dial before the log names any: the members in ``joined``, or the other entries of `-cluster`.
    var firstPeers: [Member] {
        let told =
            joined?.members
            ?? founders.map { Member(id: $0.id, store: .zero, address: $0.address, nodeName: "") }
        return told.filter { $0.id != member.id }
    }
}
