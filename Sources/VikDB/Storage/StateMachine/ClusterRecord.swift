import NIOCore
import VikWire

/// A record of cluster metadata in ``KeySpace/system``. Records are written only by applying an entry, so none exists
/// before the ``Level`` of that entry. Like user keys, they are part of every snapshot, backup and state hash.
package enum ClusterRecord: Equatable {
    /// The newest configuration.
    case configuration
    /// A key attached to a lease. If the key is deleted or overwritten, the record remains until a ``CleanupEntry``.
    case leasedKey(LeaseID, [UInt8])
    /// A ``LeaseRecord``.
    case lease(LeaseID)
    /// What is added to the index of a grant to give the lease's id. It survives a restore, so ids keep rising.
    case leaseOffset
    /// A ``ClusterClock``.
    case clock
    /// An item in the list of deadlines, which is ordered by time. It too may be stale.
    case deadline(Deadline)
    /// The ``IdempotencyRecord`` of the write with this idempotency key.
    case firstRun([UInt8])
    /// The ``RememberedKey`` of the write at this log index. These records sort oldest first.
    case idempotencyKey(LogIndex)
    /// An ``IdempotencyMemory``.
    case idempotencyMemory
    /// Like ``firstRun(_:)``, for a key that belongs to a token.
    case ownedFirstRun(TokenID, [UInt8])
    /// An item in a token's own list of remembered keys, which refers to an ``idempotencyKey(_:)``.
    case ownedIdempotencyKey(TokenID, LogIndex)
    /// An ``IdempotencyShare``.
    case idempotencyShare(TokenID)
    /// The ``SlotRecord`` of the slot with this id.
    case slot([UInt8])
    /// The list of slots has the same four kinds of record as that of keys.
    case listedSlot(LogIndex)
    case slotMemory
    case ownedSlot(TokenID, LogIndex)
    case slotShare(TokenID)
    /// The ``/VikWire/Token`` with this name.
    case token(String)
    /// A ``/VikWire/TokenPolicy``.
    case tokenPolicy
    /// The name of a deleted token, for the versions that it wrote.
    case deletedToken(TokenID)
    /// The ``HistoryCutoffs``.
    case historyCutoffs
    /// The ``TimeLabel`` with this number, and the numbers that are in use.
    case timeLabel(UInt64)
    case labelRange
    /// The ``RunStart`` of each run of labels, once there has been more than one.
    case labelRuns
    /// The ``ArchiveRecord``.
    case archivedIndex

    /// The first byte of a key.
    private enum Tag: UInt8 {
        case archivedIndex = 0x61
        /// The first letter of the key "configuration".
        case configuration = 0x63
        case deadline = 0x64
        case listedSlot = 0x65
        case firstRun = 0x66
        case ownedFirstRun = 0x67
        case historyCutoffs = 0x68
        case idempotencyKey = 0x69
        case ownedIdempotencyKey = 0x6a
        case leasedKey = 0x6b
        case lease = 0x6c
        case idempotencyMemory = 0x6d
        case slot = 0x6e
        case leaseOffset = 0x6f
        case tokenPolicy = 0x70
        case ownedSlot = 0x71
        case slotShare = 0x72
        case idempotencyShare = 0x73
        case clock = 0x74
        case token = 0x75
        case deletedToken = 0x76
        case labelRange = 0x77
        case timeLabel = 0x78
        case labelRuns = 0x79
        case slotMemory = 0x7a
    }

    private static let configurationKey = Array("configuration".utf8)
    /// How many bytes longer than a user key a record's key can be.
    static let maxOverhead = 1 + Deadline.headerBytes

    /// Its key in the system space.
    package var key: [UInt8] {
        switch self {
        case .configuration: Self.configurationKey
        case .deadline(let deadline): deadline.bytes(after: [Tag.deadline.rawValue])
        case .leasedKey(let lease, let key): Self.key(.leasedKey, lease) + key
        case .lease(let lease): Self.key(.lease, lease)
        case .leaseOffset: [Tag.leaseOffset.rawValue]
        case .clock: [Tag.clock.rawValue]
        case .firstRun(let key): [Tag.firstRun.rawValue] + key
        case .idempotencyKey(let index): Self.key(.idempotencyKey, index)
        case .idempotencyMemory: [Tag.idempotencyMemory.rawValue]
        case .ownedFirstRun(let token, let key): Self.key(.ownedFirstRun, token) + key
        case .ownedIdempotencyKey(let token, let index):
            Self.key(.ownedIdempotencyKey, token) + [UInt8](bigEndian: index.rawValue)
        case .idempotencyShare(let token): Self.key(.idempotencyShare, token)
        case .slot(let id):
            [UInt8](fieldBytes: 1 + id.count) { fields in
                fields.write(Tag.slot.rawValue)
                fields.write(id)
            }
        case .listedSlot(let index): Self.key(.listedSlot, index)
        case .slotMemory: [Tag.slotMemory.rawValue]
        case .ownedSlot(let token, let index): Self.key(.ownedSlot, token) + [UInt8](bigEndian: index.rawValue)
        case .slotShare(let token): Self.key(.slotShare, token)
        case .token(let name): [Tag.token.rawValue] + name.utf8
        case .tokenPolicy: [Tag.tokenPolicy.rawValue]
        case .deletedToken(let token): Self.key(.deletedToken, token)
        case .historyCutoffs: [Tag.historyCutoffs.rawValue]
        case .timeLabel(let number): [Tag.timeLabel.rawValue] + [UInt8](bigEndian: number)
        case .labelRange: [Tag.labelRange.rawValue]
        case .labelRuns: [Tag.labelRuns.rawValue]
        case .archivedIndex: [Tag.archivedIndex.rawValue]
        }
    }

    private static func key(_ tag: Tag, _ number: some WireInteger<UInt64>) -> [UInt8] {
        var key = [UInt8](repeating: tag.rawValue, count: 1 + 8)
        key.withUnsafeMutableBytes { $0.storeBytes(of: number.rawValue.bigEndian, toByteOffset: 1, as: UInt64.self) }
        return key
    }

    /// Returns nil if this build knows no record with this key.
    package init?(key: UnsafeRawBufferPointer) {
        func bytes(from offset: Int) -> UnsafeRawBufferPointer { UnsafeRawBufferPointer(rebasing: key[offset...]) }
        func number(at offset: Int) -> UInt64 { key.loadUnaligned(fromByteOffset: offset, as: UInt64.self).bigEndian }
        func isIndex(at offset: Int) -> Bool { number(at: offset) <= WireLimits.maxIndex.rawValue }
        switch key.first.flatMap(Tag.init) {
        case .configuration where key.elementsEqual(Self.configurationKey): self = .configuration
        case .clock where key.count == 1: self = .clock
        case .deadline:
            guard let deadline = Deadline(bytes(from: 1)) else { return nil }
            self = .deadline(deadline)
        case .lease where key.count == 9: self = .lease(LeaseID(rawValue: number(at: 1)))
        case .leaseOffset where key.count == 1: self = .leaseOffset
        case .leasedKey where 10...9 + WireLimits.maxKeyBytes ~= key.count:
            self = .leasedKey(LeaseID(rawValue: number(at: 1)), [UInt8](bytes(from: 9)))
        case .firstRun where 2...1 + IdempotencyKey.maxBytes ~= key.count: self = .firstRun([UInt8](bytes(from: 1)))
        case .idempotencyKey where key.count == 9 && isIndex(at: 1):
            self = .idempotencyKey(LogIndex(rawValue: number(at: 1)))
        case .idempotencyMemory where key.count == 1: self = .idempotencyMemory
        case .ownedFirstRun where 10...9 + IdempotencyKey.maxBytes ~= key.count:
            self = .ownedFirstRun(TokenID(rawValue: number(at: 1)), [UInt8](bytes(from: 9)))
        case .ownedIdempotencyKey where key.count == 17 && isIndex(at: 9):
            self = .ownedIdempotencyKey(TokenID(rawValue: number(at: 1)), LogIndex(rawValue: number(at: 9)))
        case .idempotencyShare where key.count == 9: self = .idempotencyShare(TokenID(rawValue: number(at: 1)))
        case .slot where key.count == 1 + SlotKey.idBytes: self = .slot([UInt8](bytes(from: 1)))
        case .listedSlot where key.count == 9 && isIndex(at: 1): self = .listedSlot(LogIndex(rawValue: number(at: 1)))
        case .slotMemory where key.count == 1: self = .slotMemory
        case .ownedSlot where key.count == 17 && isIndex(at: 9):
            self = .ownedSlot(TokenID(rawValue: number(at: 1)), LogIndex(rawValue: number(at: 9)))
        case .slotShare where key.count == 9: self = .slotShare(TokenID(rawValue: number(at: 1)))
        case .token where Token.isValid(name: bytes(from: 1)):
            self = .token(String(decoding: bytes(from: 1), as: UTF8.self))
        case .tokenPolicy where key.count == 1: self = .tokenPolicy
        case .deletedToken where key.count == 9: self = .deletedToken(TokenID(rawValue: number(at: 1)))
        case .historyCutoffs where key.count == 1: self = .historyCutoffs
        case .timeLabel where key.count == 9: self = .timeLabel(number(at: 1))
        case .labelRange where key.count == 1: self = .labelRange
        case .labelRuns where key.count == 1: self = .labelRuns
        case .archivedIndex where key.count == 1: self = .archivedIndex
        default: return nil
        }
    }

    init?(_ key: [UInt8]) {
        guard let record = key.withUnsafeBytes({ ClusterRecord(key: $0) }) else { return nil }
        self = record
    }

    /// Whether `value` is valid for this kind of record.
    func mayHold(_ value: UnsafeRawBufferPointer) -> Bool {
        switch self {
        case .configuration: true
        case .deadline, .leasedKey, .ownedIdempotencyKey, .ownedSlot: value.isEmpty
        case .lease: LeaseRecord(value) != nil
        case .leaseOffset: LeaseRecord.offset(value) != nil
        case .clock: ClusterClock(value) != nil
        case .firstRun, .ownedFirstRun: IdempotencyRecord(value) != nil
        case .idempotencyKey: RememberedKey(value) != nil
        case .slot: SlotRecord([UInt8](value))?.run != nil
        case .listedSlot: RememberedKey(value)?.key.count == SlotKey.idBytes
        case .idempotencyMemory, .slotMemory: IdempotencyMemory(value) != nil
        case .idempotencyShare, .slotShare: IdempotencyShare(value) != nil
        case .token(let name): Token(name: name, value) != nil
        case .tokenPolicy: TokenPolicy(value) != nil
        case .deletedToken: Token.isValid(name: value)
        case .historyCutoffs: HistoryCutoffs(value) != nil
        case .timeLabel: TimeLabel(value) != nil
        case .labelRange: TimeLabel.range(value) != nil
        case .labelRuns: RunStart.list(in: value) != nil
        case .archivedIndex: ArchiveRecord(value) != nil
        }
    }

    /// The user key that this record is about, and the expiry that the key has unless the record is stale.
    var attachment: (key: [UInt8], expiration: Expiration)? {
        switch self {
        case .deadline(let deadline):
            if case .key(let key) = deadline.subject { (key, .at(deadline.time)) } else { nil }
        case .leasedKey(let lease, let key): (key, .withLease(lease.rawValue))
        case .configuration, .lease, .leaseOffset, .clock, .firstRun, .idempotencyKey, .idempotencyMemory,
            .ownedFirstRun, .ownedIdempotencyKey, .idempotencyShare, .token, .tokenPolicy, .deletedToken,
            .historyCutoffs, .timeLabel, .labelRange, .labelRuns, .archivedIndex, .slot, .listedSlot, .slotMemory,
            .ownedSlot, .slotShare:
            nil
        }
    }

    /// Whether only a cluster at ``/VikWire/Level/slots`` has such a record. For merges, it decodes nothing.
    static func needsSlots(key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool {
        switch key.first.flatMap(Tag.init) {
        case .slot, .listedSlot, .slotMemory, .ownedSlot, .slotShare: true
        case .idempotencyMemory: value.count > IdempotencyMemory.minBytes
        case .token: Token.expires(value)
        default: false
        }
    }

    /// The lower bound of the keys of all deadlines at or after `time`.
    static func deadlines(from time: ClusterTime = .start) -> [UInt8] {
        key(.deadline, time)
    }

    /// The upper bound of the keys of all deadlines.
    static let deadlinesEnd = [Tag.deadline.rawValue + 1]
    /// The key prefix of all keys attached to leases.
    static let leasedKeys = [Tag.leasedKey.rawValue]
}

extension Expiration? {
    /// Whether a key with this expiry is the one that a record's ``ClusterRecord/attachment`` describes.
    func matches(_ attachment: Expiration) -> Bool {
        if let lease = attachment.lease { self?.lease == lease } else { self == attachment }
    }
}

/// The cluster's clock, which only log entries advance.
package struct ClusterClock: Equatable, Sendable {
    /// Milliseconds during which leaders were able to serve, according to the log.
    package private(set) var time = ClusterTime.start
    /// The term and the serving time of the last entry that advanced the clock.
    private var term: Term = 0
    private var served: ClusterDuration = .zero

    init() {}

    /// The clock's value once the leader of `term` has logged a serving time of `served`.
    package func time(after served: ClusterDuration, in term: Term) -> ClusterTime {
        let known = term == self.term ? min(served, self.served) : .zero
        return min(time + (served - known), .latest)
    }

    mutating func advance(to served: ClusterDuration, in term: Term) {
        time = time(after: served, in: term)
        self.served = term == self.term ? max(served, self.served) : served
        self.term = term
    }

    var bytes: [UInt8] {
        [UInt8](bigEndian: time.rawValue, term.rawValue, served.milliseconds)
    }

    /// Returns nil if the encoding is invalid.
    package init?(_ bytes: some Collection<UInt8>) {
        var buffer = ByteBuffer(bytes: bytes)
        guard buffer.readableBytes == 24,
            let time: ClusterTime = buffer.readInteger(), let term: Term = buffer.readInteger(),
            let served: UInt64 = buffer.readInteger(),
            time <= .latest, served <= WireLimits.maxTime
        else { return nil }
        self.time = time
        self.term = term
        self.served = .milliseconds(served)
    }
}
