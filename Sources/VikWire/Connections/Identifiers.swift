/// The identity of a cluster member, never reused once that member is gone (invariant 8).
///
/// A founder's id is a hash of its `-cluster` entry; see ``MemberID/founder(address:)``. Any other member's id is the
/// index of the entry that added it.
package struct MemberID: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
    package let rawValue: UInt64

    package init(rawValue: UInt64) {
        self.rawValue = rawValue
    }

    /// No member; no address hashes to it.
    package static let none = MemberID(rawValue: 0)

    /// The ids of founders are above this limit, which no log index reaches.
    package static let indexLimit: UInt64 = 1 << 48

    /// Whether this is a founder's id. In clusters bootstrapped by an earlier build, one founder in 65,536 has an id
    /// that is mistaken for an index.
    package var isFounder: Bool { rawValue > Self.indexLimit }

    /// The stable id of a founder: the 64-bit FNV-1a hash of the UTF-8 bytes of its `host:port` in `-cluster`, with the
    /// highest bit set if it could be an index.
    package static func founder(address: String) -> MemberID {
        let hash = FNV1a(address.utf8).value
        return MemberID(rawValue: hash > indexLimit ? hash : hash | 1 << 63)
    }

    package static func < (left: MemberID, right: MemberID) -> Bool {
        left.rawValue < right.rawValue
    }

    package var description: String { String(rawValue, radix: 16) }
}

/// 128 random bits that identify a store (a log directory and a table directory) or a cluster.
package struct RandomID: Hashable, Sendable, CustomStringConvertible {
    package let high: UInt64
    package let low: UInt64

    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    /// A new id from `generator`: the system's in production, a seeded one in the simulator.
    package init(using generator: inout some RandomNumberGenerator) {
        self.init(high: generator.next(), low: generator.next())
    }

    /// A new id whose value never affects a simulation.
    package static func random() -> RandomID {
        RandomID(high: .random(in: .min ... .max), low: .random(in: .min ... .max))
    }

    /// Parses a ``description``.
    package init?(_ text: some StringProtocol) {
        guard text.utf8.count == 32, let high = UInt64(text.prefix(16), radix: 16),
            let low = UInt64(text.suffix(16), radix: 16)
        else { return nil }
        self.init(high: high, low: low)
        guard description == text else { return nil }
    }

    /// Stands for "not known".
    package static let zero = RandomID(high: 0, low: 0)

    package var description: String {
        String(high, radix: 16, width: 16) + String(low, radix: 16, width: 16)
    }
}

/// Identifies a store; kept in both of its directories (invariant 7).
package typealias StoreID = RandomID

/// Identifies a cluster from its first committed entry on (invariant 7).
package typealias ClusterID = RandomID

/// A member's identity, which is fixed while its node runs.
package struct MemberIdentity: Sendable {
    package let id: MemberID
    package let store: StoreID
    /// `-node-id`.
    package let nodeName: String
    /// The replication address, as the configuration records it; nil for a single node.
    package let address: HostPort?
    /// Where other members redirect clients.
    package let apiAddress: APIAddress
    /// Whether `-root-token-file` held a token when the node started.
    package var hasRootToken: Bool = false
    /// Whether its `-root-token-file` was missing or empty at the start.
    package var lacksRootToken: Bool = false
    package var rootTokenFeatures: HelloFeatures { hasRootToken ? .rootToken : lacksRootToken ? .missingRootToken : [] }

    package init(id: MemberID, store: StoreID, nodeName: String, address: HostPort?, apiAddress: APIAddress) {
        self.id = id
        self.store = store
        self.nodeName = nodeName
        self.address = address
        self.apiAddress = apiAddress
    }
}
