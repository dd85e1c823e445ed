import NIOCore
import VikPlatform
import VikWire

/// Replication addresses that an operator says have changed (`-new-addresses`), for a cluster whose machines have all
/// moved while it was down.
///
/// A change is *made* by the first committed configuration that has its new address, and has no effect from there on.
/// So a flag that is left in place never takes back a later move.
package struct AddressChanges: Equatable, Sendable {
    /// Keyed by the canonical form of the old address.
    private var new: [HostPort: HostPort]
    private var madeAt: [HostPort: LogIndex] = [:]

    /// - Parameter changes: no new address may also be an old address, so that no address is changed twice.
    package init(_ changes: [(old: HostPort, new: HostPort)] = []) {
        new = Dictionary(changes.map { ($0.old.canonical, $0.new) }) { $1 }
        precondition(new.values.allSatisfy { new[$0.canonical] == nil }, "a change is made once")
    }

    package var isEmpty: Bool { new.isEmpty }

    var areMade: Bool { madeAt.count == new.count }

    /// The changes that apply to the configuration at `index`.
    package func inEffect(at index: LogIndex) -> AddressChanges {
        guard !madeAt.isEmpty else { return self }
        var changes = AddressChanges()
        changes.new = new.filter { madeAt[$0.key].map { index < $0 } ?? true }
        return changes
    }

    /// Notes the addresses of a committed configuration.
    package mutating func noteCommitted(_ addresses: [String], at index: LogIndex) {
        let known: Set<HostPort?> = Set(addresses.map { try? HostPort.parse($0).canonical })
        for (old, changed) in new where madeAt[old] == nil && known.contains(changed.canonical) { madeAt[old] = index }
    }

    /// Takes the changes of other members as made. A lost disk has taken the record of them with it.
    mutating func forget(keeping own: HostPort?) {
        for (old, changed) in new where madeAt[old] == nil && changed.canonical != own?.canonical { madeAt[old] = 0 }
    }

    /// The changes that are made, as the text of a ``UsedAddressesFile``.
    package var record: String {
        madeAt.map { "\(line(for: $0.key))\($0.value)\n" }.sorted().joined()
    }

    /// These changes, as far as an earlier process has seen them made.
    package func resumed(from record: String) -> AddressChanges {
        var changes: AddressChanges = self
        for old in new.keys {
            let start: String = line(for: old)
            let found: Substring? = record.split(separator: "\n").first { $0.hasPrefix(start) }
            changes.madeAt[old] = found.flatMap { UInt64($0.dropFirst(start.count)) }.map(LogIndex.init(rawValue:))
        }
        return changes
    }

    private func line(for old: HostPort) -> String { "\(old)=\(new[old]!.canonical) " }

    /// The old addresses of changes that match no member by either address, and so must be mistyped.
    package func unknown(among members: [Member]) -> [HostPort] {
        let known = Set(members.map { try? HostPort.parse($0.address).canonical })
        return new.filter { !known.contains($0.key) && !known.contains($0.value.canonical) }.map(\.key)
    }

    package func applied(to address: HostPort) -> HostPort { new[address.canonical] ?? address }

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

/// Keeps ``AddressChanges/record`` in the log's directory.
package struct UsedAddressesFile: Sendable {
    private static let maxBytes: Int = 64 << 10

    private let path: String
    private let fileSystem: any FileSystem

    package init(in directory: String, _ fileSystem: any FileSystem) {
        path = directory + "/used-addresses"
        self.fileSystem = fileSystem
    }

    /// Empty if there is no such file, or it cannot be read.
    package func read() -> String {
        (try? fileSystem.open(path, .read).bytes(at: 0, count: Self.maxBytes)).map(String.init(buffer:)) ?? ""
    }

    func write(_ record: String) throws(StorageError) {
        guard !record.isEmpty else { return try fileSystem.removeIfPresent(path) }
        try fileSystem.replace(path, with: ByteBuffer(string: record))
    }
}
