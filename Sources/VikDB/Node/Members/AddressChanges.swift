import VikWire

/// Replication addresses that an operator says have changed (`-new-addresses`), for a cluster whose machines have all
/// moved while it was down.
///
/// A change is ignored while a member has the new address, so leaving the flag set is harmless. But once no member has
/// the new address, it would move any member that later gets the old one.
package struct AddressChanges: Equatable, Sendable {
    /// Keyed by the canonical form of the old address.
    private let new: [HostPort: HostPort]

    /// - Parameter changes: no new address may also be an old address, so that no address is changed twice.
    package init(_ changes: [(old: HostPort, new: HostPort)] = []) {
        new = Dictionary(changes.map { ($0.old.canonical, $0.new) }) { $1 }
        precondition(new.values.allSatisfy { new[$0.canonical] == nil }, "a change is made once")
    }

    package var isEmpty: Bool { new.isEmpty }

    /// Whether `members` already reflects all the changes, so that they are no longer needed.
    package func areMade(in members: [Member]) -> Bool {
        unknown(among: members).isEmpty && applied(to: members) == members
    }

    /// The old addresses of changes that match no member by either address, and so must be mistyped.
    package func unknown(among members: [Member]) -> [HostPort] {
        let known = Set(members.map { try? HostPort.parse($0.address).canonical })
        return new.filter { !known.contains($0.key) && !known.contains($0.value.canonical) }.map(\.key)
    }

    /// `members` with the changes applied.
    ///
    /// - Parameter taken: an address that another member has.
    package func applied(to members: [Member], besides taken: HostPort? = nil) -> [Member] {
        guard !new.isEmpty else { return members }
        let addresses = members.map { try? HostPort.parse($0.address).canonical }
        let known = Set(addresses + [taken?.canonical])
        return zip(members, addresses).map { member, address in
            guard let address, let changed = new[address], !known.contains(changed.canonical) else { return member }
            var member = member
            member.address = changed.description
            return member
        }
    }
}
