import NIOCore
import VikWire

/// `POST /v3/lock/lock` and `/v3/lock/unlock`, on ``EtcdLockKeys``.
struct EtcdLockHandler: RequestHandler {
    enum Route {
        case lock, unlock
    }

    /// The TTL of the lease that etcd grants to a request without one.
    private static let defaultTTL: ClusterDuration = .seconds(60)

    private let route: Route
    private let ticket = EtcdLockWaiter.Ticket()
    private(set) var subject: AuditRecord.Subject?
    private(set) var allBranches: (transaction: Transaction, reads: TransactionReads)?

    init(_ route: Route) {
        self.route = route
    }

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var key = [UInt8]()
        var lease = Int64(0)
        try ProtoJSONReader.read(body) { [route] reader throws(HTTPFailure) in
            try reader.object { name, reader throws(HTTPFailure) in
                switch (name, route) {
                case ("name", .lock), ("key", .unlock): key = try reader.bytes(name, context.limits.key)
                case ("lease", .lock): lease = try reader.integer(name)
                default: try reader.skip()
                }
            }
        }
        guard !key.isEmpty else { throw .etcdKeyMissing }
        try context.requireEtcdSupport()
        subject = .key(key)
        guard route == .lock else { return Self.unlock(key, context) }
        let keys = EtcdLockKeys(key)
        guard keys.longestKeyBytes <= context.limits.maxKeyBytes else {
            throw .tooLarge("the keys in the queue of this lock would be too long", context.limits.key)
        }
        // Rights are checked before a lease is granted or a ticket stored.
        let writes = [key, keys.ownershipKey(UInt64(bitPattern: lease))]
        allBranches = (
            Transaction(then: writes.map { .put(key: $0, value: []) }),
            TransactionReads(
                then: [.init(key: key, place: 0), .init(keys.ownershipKeys, isKeysOnly: true, place: 0)], maxBytes: 0)
        )
        guard lease == 0 else { return EtcdLockWaiter(keys, etcdID: UInt64(bitPattern: lease), ticket).inspect() }
        let grant = LeaseCommand.grant(ttl: Self.defaultTTL)
        return .write(context.forwarding(.lease(grant))) { [ticket] written, _ throws(HTTPFailure) in
            guard let lease = written.grantedLease else { throw .unexpectedResult }
            return EtcdLockWaiter(keys, etcdID: lease.rawValue, ticket).inspect()
        }
    }

    /// Removes the request's ticket. Its lease may live on, so a client that retries would otherwise queue behind
    /// itself.
    func takeCleanup() -> Transaction? {
        guard let key = ticket.key.take() else { return nil }
        return Transaction(then: [.delete(key: key)])
    }

    func takeUndo() -> [Transaction] { exchange(&ticket.undo, with: []) }

    /// An unlock that stopped halfway would leave the lock held.
    var finishesWithoutClient: Bool { route == .unlock }

    /// An ownership key is the lock's name, a slash and a lease. Any other key is simply deleted.
    private static func unlock(_ ownershipKey: [UInt8], _ context: RequestContext) -> RequestStep {
        let slash = ownershipKey.lastIndex(of: UInt8(ascii: "/")) ?? 0
        let keys = EtcdLockKeys(Array(ownershipKey[..<slash]))
        let isLock = slash > 0 && keys.holder.count <= WireLimits.maxKeyBytes
        let deletion = Transaction.Operation.deleteExisting(ownershipKey)
        guard isLock else { return finish(with: Transaction(then: [deletion]), context) }
        let release = Transaction(
            conditions: [.init(key: keys.name, .value(.equal, ownershipKey))],
            then: [.delete(key: keys.name), .delete(key: keys.holder), deletion], otherwise: [deletion])
        return .write(context.forwarding(.transaction(release))) { written, context throws(HTTPFailure) in
            let isReleased = try written.transaction().decision.outcome == .then
            if isReleased { return .respond(try .etcd(at: written.version, context)) }
            // The name may belong to data. This step can come late, when the same lease has taken the lock again.
            let isSameTake: [Transaction.Condition] = [
                .init(key: keys.holder, .value(.equal, ownershipKey)),
                .init(key: keys.holder, .number(.version, .less, [written.version.rawValue])),
            ]
            return finish(with: Transaction(conditions: isSameTake, then: [.delete(key: keys.holder)]), context)
        }
    }

    /// Responds with success whichever branch has run.
    private static func finish(with transaction: Transaction, _ context: RequestContext) -> RequestStep {
        .write(context.forwarding(.transaction(transaction))) { written, context throws(HTTPFailure) in
            _ = try written.transaction()
            return .respond(try .etcd(at: written.version, context))
        }
    }
}

extension Transaction.Operation {
    /// Unlike a plain delete, it causes no event if the key is missing.
    fileprivate static func deleteExisting(_ key: [UInt8]) -> Self {
        var keys = EtcdKeys()
        keys.key = key
        return .deleteRange(start: key, end: keys.range.end, limit: nil)
    }
}
