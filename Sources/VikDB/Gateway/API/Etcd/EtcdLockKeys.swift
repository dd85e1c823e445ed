import VikWire

/// The keys of a lock that etcd's clients take; see docs/lock-protocol.md for those that it shares with `vikdb lock`.
///
/// In etcd a lock may have the name of the data that it protects, so the key ``holder``, not the key ``name``, decides
/// which of etcd's clients holds it. The holder also writes the key ``name``, in order to exclude `vikdb lock`. If
/// permanent data is stored there, that excludes `vikdb lock` anyway, and is left alone.
///
/// The value of both keys is the *ownership key* that etcd's clients expect, so that a late unlock cannot release the
/// next holder.
struct EtcdLockKeys {
    private static let ticketDigits = 20

    let name: [UInt8]
    private let queuePrefix: [UInt8]

    init(_ name: [UInt8]) {
        self.name = name
        queuePrefix = LockQueueKeys.prefix(of: name)
    }

    var holder: [UInt8] { queuePrefix + "holder".utf8 }
    /// The range of all tickets. They begin with a digit, and in ASCII the colon follows the nine.
    var tickets: KeyRange { KeyRange(start: queuePrefix, end: queuePrefix + ":".utf8) }
    var longestKeyBytes: Int { ticket(after: nil, lease: LeaseID(rawValue: .max)).count }

    func ownershipKey(_ etcdID: UInt64) -> [UInt8] { name + "/\(String(Int64(bitPattern: etcdID), radix: 16))".utf8 }

    /// A range with all ownership keys: after the slash, they begin with a minus sign or a hexadecimal digit.
    var ownershipKeys: KeyRange { KeyRange(start: name + "/-".utf8, end: name + "/g".utf8) }

    func mayBeOwnershipKey(_ key: [UInt8]) -> Bool { key.count <= longestKeyBytes && ownershipKeys.contains(key) }

    /// Whether a key of that range is named after its own lease. Clients that lock by etcd's recipe store only such a
    /// key, and hold the lock once no older one is left.
    func isOwnershipKey(_ item: RangePage.Item) -> Bool {
        guard case .withLease(let etcdID) = item.metadata.expiration else { return false }
        let digits = String(decoding: item.key.dropFirst(name.count + 1), as: UTF8.self)
        return Int64(digits, radix: 16) == Int64(bitPattern: etcdID)
    }

    /// etcd's clients keep a lease for many locks, so a ticket's number is the last one's plus one, not the lease's id.
    func ticket(after last: [UInt8]?, lease: LeaseID) -> [UInt8] {
        let digits = last?.dropFirst(queuePrefix.count).prefix(Self.ticketDigits) ?? []
        let lastNumber = UInt64(String(decoding: digits, as: UTF8.self)) ?? 0
        let number = lastNumber == .max ? lastNumber : lastNumber + 1
        return queuePrefix + "\(String(number, width: Self.ticketDigits))-\(lease)".utf8
    }
}
