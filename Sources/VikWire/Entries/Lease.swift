import NIOCore

/// The payload of an entry of kind ``EntryKind/lease``: a client's lease operation. A lease expires unless it is
/// renewed, and its keys are deleted when it ends.
///
///     offset size
///     0      1    1 = grant, 2 = renew, 3 = end, 4 = grant with a chosen id
///     1      2    count N (1...1000; 1 for a grant or an end, 2 with a chosen id)
///     3      8N   for a grant the TTL in milliseconds and any chosen id, otherwise lease ids
///
/// A plain grant or an end may follow an ``IdempotencyKey`` with a fingerprint, and any command a ``Principal``.
package enum LeaseCommand: Equatable, Sendable {
    case grant(ttl: ClusterDuration)
    /// A grant for which the client has chosen the etcd id; see ``LeaseID``.
    case grantChosen(etcdID: UInt64, ttl: ClusterDuration)
    case renew([LeaseID])
    case end(LeaseID)

    private enum Kind: UInt8 {
        case grant = 1
        case renew = 2
        case end = 3
        case grantChosen = 4
    }

    var level: Level { if case .grantChosen = self { .leaseIDs } else { .lifetimes } }

    var encodedBytes: Int {
        switch self {
        case .grant, .end: 3 + 8
        case .grantChosen: 3 + 2 * 8
        case .renew(let leases): 3 + leases.count * 8
        }
    }

    package func encoded() -> ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: encodedBytes)
        write(into: &buffer)
        return buffer
    }

    func write(into buffer: inout ByteBuffer) {
        let (kind, numbers): (Kind, [UInt64]) =
            switch self {
            case .grant(let ttl): (.grant, [ttl.milliseconds])
            case .grantChosen(let etcdID, let ttl): (.grantChosen, [ttl.milliseconds, etcdID])
            case .renew(let leases): (.renew, leases.map(\.rawValue))
            case .end(let lease): (.end, [lease.rawValue])
            }
        buffer.writeMultipleIntegers(kind.rawValue, UInt16(numbers.count))
        for number in numbers { buffer.writeInteger(number) }
    }

    /// Removes and returns what precedes the command in a lease entry's payload.
    package static func removePrefixes(
        from payload: inout ByteBuffer
    ) throws(WireError) -> (principal: Principal?, key: IdempotencyKey?) {
        let principal = try Principal.remove(from: &payload)
        return (principal, IdempotencyKey.hasFingerprint(payload) ? try IdempotencyKey.remove(from: &payload) : nil)
    }

    package init(from payload: ByteBuffer) throws(WireError) {
        var body = payload
        let key = try Self.removePrefixes(from: &body).key
        guard let (rawKind, count) = body.readMultipleIntegers(as: (UInt8, UInt16).self) else {
            throw .truncated("lease command")
        }
        guard let kind = Kind(rawValue: rawKind) else { throw .unknown(field: "lease command", value: UInt64(rawKind)) }
        guard 1...WireLimits.maxOperationsPerCommand ~= Int(count),
            kind == .renew || count == (kind == .grantChosen ? 2 : 1)
        else {
            throw .invalid("\(count) leases in one command")
        }
        guard key == nil || kind != .renew else { throw .invalid("a renewal with an idempotency key") }
        guard body.readableBytes == 8 * Int(count) else { throw .invalid("a lease command has the wrong length") }
        let numbers = (0..<count).map { _ in body.readInteger(as: UInt64.self)! }
        if kind == .grant {
            self = .grant(ttl: try WireLimits.checkedTTL(.milliseconds(numbers[0])))
            return
        }
        if kind == .grantChosen {
            let ttl = try WireLimits.checkedTTL(.milliseconds(numbers[0]))
            guard key == nil, numbers[1] != 0 else {
                throw .invalid("a chosen lease id is 0, or has an idempotency key")
            }
            self = .grantChosen(etcdID: numbers[1], ttl: ttl)
            return
        }
        let leases = numbers.map(LeaseID.init(rawValue:))
        for lease in leases { try lease.checkLimit() }
        self = kind == .renew ? .renew(leases) : .end(leases[0])
    }
}

/// The result of a ``LeaseCommand``, which is the same on every node.
package enum LeaseOutcome: Equatable, Sendable {
    /// The id is nil if it is the index of the entry, as it is below ``Level/leaseIDs``.
    case granted(id: LeaseID?)
    /// Nothing changed, because a lease has the chosen id.
    case exists
    /// - shortestTTL: that of the renewed leases; zero if none was renewed.
    /// - gone: the leases that had already ended.
    case renewed(shortestTTL: ClusterDuration, gone: [LeaseID])
    /// The lease was ended and this many keys were deleted; nil if there was no such lease.
    case ended(keys: Int?)
    /// Nothing changed, because this lease belongs to another token.
    case forbidden(LeaseID)

    private enum Kind: UInt8 {
        case granted = 1
        case renewed = 2
        case ended = 3
        case notFound = 4
        case forbidden = 5
        case exists = 6
    }

    /// Kind (1), a number (8), and the number of leases that are gone (2), with their ids.
    func write(into buffer: inout ByteBuffer) {
        let (kind, number, gone): (Kind, UInt64, [LeaseID]) =
            switch self {
            case .granted(let id): (.granted, id?.rawValue ?? 0, [])
            case .exists: (.exists, 0, [])
            case .renewed(let ttl, let gone): (.renewed, ttl.milliseconds, gone)
            case .ended(let keys?): (.ended, UInt64(keys), [])
            case .ended(nil): (.notFound, 0, [])
            case .forbidden(let lease): (.forbidden, lease.rawValue, [])
            }
        buffer.writeMultipleIntegers(kind.rawValue, number, UInt16(gone.count))
        for lease in gone { buffer.writeInteger(lease) }
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard let (rawKind, number, count) = body.readMultipleIntegers(as: (UInt8, UInt64, UInt16).self),
            body.readableBytes >= 8 * Int(count)
        else { throw .truncated("outcome of a lease command") }
        guard let kind = Kind(rawValue: rawKind) else {
            throw .unknown(field: "outcome of a lease command", value: UInt64(rawKind))
        }
        let gone = (0..<count).map { _ in body.readInteger(as: LeaseID.self)! }
        let numbers: ClosedRange<UInt64> =
            switch kind {
            case .notFound, .exists: 0...0
            case .granted: 0...LeaseID.highest.rawValue
            case .renewed, .ended: 0...WireLimits.maxTime
            case .forbidden: 1...LeaseID.highest.rawValue
            }
        guard kind == .renewed || gone.isEmpty, numbers.contains(number) else {
            throw .invalid("an impossible outcome of a lease command")
        }
        self =
            switch kind {
            case .granted: .granted(id: number == 0 ? nil : LeaseID(rawValue: number))
            case .exists: .exists
            case .renewed: .renewed(shortestTTL: .milliseconds(number), gone: gone)
            case .ended: .ended(keys: Int(number))
            case .notFound: .ended(keys: nil)
            case .forbidden: .forbidden(LeaseID(rawValue: number))
            }
    }
}

/// A lease command with an idempotency key has a ``Decision`` as its result, because it can be replayed or rejected
/// just like a transaction.
extension Decision {
    package init(_ outcome: LeaseOutcome) {
        switch outcome {
        case .granted(let id): self.init(.then, lease: id ?? 0)
        case .renewed, .exists: preconditionFailure("neither a renewal nor a chosen id has an idempotency key")
        case .ended(let keys?): self.init(.then, deletions: [Deletion(count: keys, next: nil)])
        case .ended(nil): self.init(.leaseOver)
        case .forbidden(let lease): self.init(.leaseForbidden, lease: lease)
        }
    }

    /// The outcome that this decision stands for; nil if `command` cannot have it.
    package func outcome(of command: LeaseCommand) -> LeaseOutcome? {
        switch (command, outcome, deletions.count) {
        case (.grant, .then, 0): .granted(id: lease == 0 ? nil : lease)
        case (.end, .then, 1): .ended(keys: deletions[0].count)
        case (.end, .leaseOver, 0): .ended(keys: nil)
        default: nil
        }
    }
}

/// A lease as clients see it.
package struct LeaseState: Equatable, Sendable {
    package var id: LeaseID
    /// See ``LeaseID``.
    package var etcdID: UInt64
    /// The lease's full and remaining TTL.
    package var ttl: ClusterDuration
    package var left: ClusterDuration
    /// The keys attached to the lease; nil if they were not requested.
    package var keys: [[UInt8]]?
    /// The token that granted it, if any.
    package var owner: TokenID?

    package init(id: LeaseID, ttl: ClusterDuration, left: ClusterDuration, keys: [[UInt8]]? = nil) {
        self.id = id
        etcdID = id.rawValue
        self.ttl = ttl
        self.left = left
        self.keys = keys
    }
}
