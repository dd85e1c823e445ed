import NIOCore

/// A member's role in elections and commits.
package enum MemberRole: UInt8, Sendable, CaseIterable {
    /// Votes and counts towards the majority.
    case voter = 0
    /// Receives the log and serves reads, but does not vote.
    case learner = 1
    /// A learner that the leader promotes to voter once it has caught up.
    case voterToBe = 2
}

/// One member of a cluster, as its configuration records it.
package struct Member: Equatable, Sendable {
    package let id: MemberID
    /// The store on record for this member. A member that presents a different store has lost its disk, and is not
    /// counted until a quorum of the others has committed an entry with its new store (invariant 10).
    package var store: StoreID
    package var role: MemberRole
    /// The replication address, `host:port`.
    package var address: String
    /// The name and address of a standalone node, which has no `-node-id` and no replication address.
    package static let loneName = "single-node"
    package static let loneAddress = ""

    /// The member's `-node-id`; empty until the founder of the cluster has learned it.
    package var nodeName: String

    package init(id: MemberID, store: StoreID, role: MemberRole = .voter, address: String, nodeName: String) {
        self.id = id
        self.store = store
        self.role = role
        self.address = address
        self.nodeName = nodeName
    }
}

/// The payload of an entry of kind ``EntryKind/configuration``: which cluster this is and who belongs to it.
///
/// Every log starts with a configuration (invariant 7). The layout is in `proto-spec.md`.
package struct Configuration: Equatable, Sendable {
    package var clusterID: ClusterID
    /// Sorted by id, so that equal configurations have equal bytes.
    package private(set) var members: [Member]
    /// The level that all members support, which determines what the log may contain. It never falls, and nodes that do
    /// not support it are rejected as peers (invariant 38).
    package private(set) var level: Level

    package init(clusterID: ClusterID, members: [Member], level: Level = .first) {
        self.clusterID = clusterID
        self.members = members.sorted { $0.id < $1.id }
        self.level = level
    }

    package func member(_ id: MemberID) -> Member? {
        members.first { $0.id == id }
    }

    package var voters: [Member] { members.filter { $0.role == .voter } }
    /// Counted without building a list, because every acknowledgement asks for it.
    package var voterCount: Int { members.count { $0.role == .voter } }

    /// The same configuration with `change` made to the member `id`.
    package func changing(_ id: MemberID, _ change: (inout Member) -> Void) -> Configuration {
        var copy = self
        for index in copy.members.indices where copy.members[index].id == id { change(&copy.members[index]) }
        return copy
    }

    package func adding(_ member: Member) -> Configuration {
        Configuration(clusterID: clusterID, members: members + [member], level: level)
    }

    package func removing(_ id: MemberID) -> Configuration {
        Configuration(clusterID: clusterID, members: members.filter { $0.id != id }, level: level)
    }

    package func raising(to level: Level) -> Configuration {
        Configuration(clusterID: clusterID, members: members, level: level)
    }
}

/// The payload of a configuration entry; the layout is in `proto-spec.md`.
extension Configuration {
    package func encoded() -> ByteBuffer {
        precondition(
            (1...WireLimits.maxMembers).contains(members.count), "a cluster has 1 to \(WireLimits.maxMembers) members")
        var buffer = ByteBuffer()
        buffer.writeRandomID(clusterID)
        buffer.writeInteger(UInt16(members.count))
        for member in members {
            buffer.writeInteger(member.id.rawValue)
            buffer.writeRandomID(member.store)
            buffer.writeInteger(member.role.rawValue)
            buffer.writeWireString(member.address)
            buffer.writeWireString(member.nodeName)
        }
        // Omitted at the first level, so that builds that predate levels can read the configuration.
        if level > .first { buffer.writeInteger(level.rawValue) }
        return buffer
    }

    package init(from payload: ByteBuffer) throws(WireError) {
        var body = payload
        guard let (high, low, count) = body.readMultipleIntegers(as: (UInt64, UInt64, UInt16).self) else {
            throw .truncated("configuration")
        }
        let clusterID = ClusterID(high: high, low: low)
        guard clusterID != .zero else { throw .invalid("a configuration without a cluster id") }
        guard count >= 1 else { throw .invalid("a configuration without members") }
        guard count <= WireLimits.maxMembers else {
            throw .tooLarge(field: "members", value: UInt64(count), limit: UInt64(WireLimits.maxMembers))
        }
        var members: [Member] = []
        members.reserveCapacity(Int(count))
        for _ in 0..<count {
            let member = try Member(from: &body)
            guard member.id > (members.last?.id ?? MemberID.none) else {
                throw .invalid("members are not sorted by id")
            }
            members.append(member)
        }
        let level = try Self.level(from: &body)
        guard count == 1 || !members.contains(where: { $0.address.isEmpty }) else {
            throw .invalid("a member of a multi-node cluster has no address")
        }
        guard members.contains(where: { $0.role == .voter }) else { throw .invalid("a configuration without voters") }
        self.init(clusterID: clusterID, members: members, level: level)
    }

    private static func level(from body: inout ByteBuffer) throws(WireError) -> Level {
        guard body.readableBytes > 0 else { return .first }
        guard let number: UInt16 = body.readInteger(), body.readableBytes == 0, number > Level.first.rawValue else {
            throw .invalid("bytes after the last member")
        }
        guard let level = Level(rawValue: number) else { throw .unknown(field: "level", value: UInt64(number)) }
        return level
    }
}

extension Member {
    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard let (id, high, low, rawRole) = body.readMultipleIntegers(as: (UInt64, UInt64, UInt64, UInt8).self)
        else { throw .truncated("member") }
        guard let role = MemberRole(rawValue: rawRole) else {
            throw .unknown(field: "member role", value: UInt64(rawRole))
        }
        let address = try body.readWireString("member address", limit: WireLimits.maxAddressBytes)
        let nodeName = try body.readWireString("member label", limit: WireLimits.maxNodeNameBytes)
        // A cluster of one has no replication address.
        if !address.isEmpty { _ = try HostPort.parse(address) }
        self.init(
            id: MemberID(rawValue: id), store: StoreID(high: high, low: low), role: role, address: address,
            nodeName: nodeName)
    }
}
