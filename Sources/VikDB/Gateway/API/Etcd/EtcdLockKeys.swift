import VikWire

/// The keys of a lock that etcd's clients take; see docs/locks.md for those that it shares with `vikdb lock`.
///
/// In etcd a lock may have the name of the data that it protects, so ``holder`` decides which of these clients holds
/// it. The holder also occupies the key ``name``, which excludes `vikdb lock`, unless permanent data is there and does
/// so anyway. The value of both is the *ownership key* that etcd's clients expect, so that a late unlock cannot release
/// the next holder.
struct EtcdLockKeys {
    private static let ticketDigits = 20

    let name: [UInt8]
    private let queuePrefix: [UInt8]

    init(_ name: [UInt8]) {
        self.name = name
        queuePrefix = Array(".vikdb/waiters/\(name.count):".utf8) + name + "/".utf8
    }

    var holder: [UInt8] { queuePrefix + "holder".utf8 }
    /// Tickets begin with a digit, and the colon follows the nine.
    var tickets: KeyRange { KeyRange(start: queuePrefix, end: queuePrefix + ":".utf8) }
    var longestKeyBytes: Int { ticket(after: nil, lease: .max).count }

    func ownershipKey(_ etcdID: UInt64) -> [UInt8] { name + "/\(String(Int64(bitPattern: etcdID), radix: 16))".utf8 }

    /// etcd's clients keep a lease for many locks, so a ticket's number is the last one's plus one, not the lease's id.
    func ticket(after last: [UInt8]?, lease: LogIndex) -> [UInt8] {
        let digits = last?.dropFirst(queuePrefix.count).prefix(Self.ticketDigits) ?? []
        let number = String(min(UInt64(String(decoding: digits, as: UTF8.self)) ?? 0, .max - 1) + 1)
        return queuePrefix
            + (String(repeating: "0", count: Self.ticketDigits - number.count) + "\(number)-\(lease)").utf8
    }
}
