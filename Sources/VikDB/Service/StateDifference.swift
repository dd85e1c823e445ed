import VikWire

/// One member's copy of the data, as a node knows it.
package struct MemberCopy: Equatable, Sendable {
    package var name: String
    package var store: StoreID
    /// Nil until the member has replied.
    package var report: CheckReport?
    /// Why no newer report can be expected; nil if one can.
    package var obstacle: String?

    package init(name: String, store: StoreID, report: CheckReport?, obstacle: String?) {
        self.name = name
        self.store = store
        self.report = report
        self.obstacle = obstacle
    }

    var digest: StateDigest? { report?.results.digest }
}

/// Members whose states had different hashes at one index.
package struct StateDifference: Equatable, Sendable {
    private struct Holder: Equatable {
        let name: String
        let store: StoreID
        let hash: UInt64
    }

    package let index: LogIndex
    private let holders: [Holder]

    private init?(index: LogIndex, _ holders: [Holder]) {
        guard holders.contains(where: { $0.hash != holders[0].hash }) else { return nil }
        self.index = index
        self.holders = holders.sorted { $0.name < $1.name }
    }

    /// The newest difference among `members`. Only hashes of one index are ever compared.
    ///
    /// - Parameter earlier: the previous result. It stands until its stores are gone or have been compared again, since
    ///   members finish the next check at different times, or not at all.
    package static func find(among members: [MemberCopy], earlier: StateDifference?) -> StateDifference? {
        let indexes = Set(members.compactMap(\.digest?.index)).sorted(by: >)
        let newest = indexes.lazy.compactMap { find(among: members, at: $0) }.first
        let standing = earlier?.remaining(among: members)
        guard let newest, let standing else { return newest ?? standing }
        // Members that have moved on to the next check are missing from `newest`, but not from `standing`.
        let isNewer = (newest.index, newest.holders.count) >= (standing.index, standing.holders.count)
        return isNewer ? newest : standing
    }

    private static func find(among members: [MemberCopy], at index: LogIndex) -> StateDifference? {
        let holders: [Holder] = members.compactMap { member in
            guard let digest = member.digest, digest.index == index else { return nil }
            return Holder(name: member.name, store: member.store, hash: digest.hash)
        }
        return StateDifference(index: index, holders)
    }

    private func remaining(among members: [MemberCopy]) -> StateDifference? {
        let present = holders.filter { holder in members.contains { $0.store == holder.store } }
        let digests = members.filter { member in present.contains { $0.store == member.store } }.map(\.digest)
        let nowAgree = digests.allSatisfy { $0 != nil && $0 == digests[0] }
        return nowAgree ? nil : StateDifference(index: index, present)
    }

    /// The names of the members that agree with each other.
    package var groups: [[String]] {
        var hashes: [UInt64] = []
        for holder in holders where !hashes.contains(holder.hash) { hashes.append(holder.hash) }
        return hashes.map { hash in holders.filter { $0.hash == hash }.map(\.name) }
    }

    package var groupsText: String { groups.map(\.asList).joined(separator: " against ") }

    /// The members whose hash differed from that of `store`.
    package func opponents(of store: StoreID) -> [String] {
        guard let own = holders.first(where: { $0.store == store }) else { return [] }
        return holders.filter { $0.hash != own.hash }.map(\.name)
    }
}

extension [String] {
    /// As in "a, b and c".
    var asList: String {
        guard count > 1, let last else { return first ?? "" }
        return dropLast().joined(separator: ", ") + " and " + last
    }
}
