import NIOCore
import VikPlatform
import VikService
import VikWire

/// One request's wait for a lock. It follows the steps of docs/lock-protocol.md: it stores a ticket, watches only
/// the ticket before its own, and evicts waiters that leave a free lock untaken. It also takes turns with
/// clients of etcd's recipe. Each write that gives the lease something sets the ``Ticket/undo`` that takes it back.
/// Bound to its connection's loop.
final class EtcdLockWaiter {
    /// Shared with the request's handler, which removes what nobody needs when the request ends.
    final class Ticket {
        /// Nil while the waiter is not in the queue.
        var key: [UInt8]?
        /// Gives back the lock if the request ends without its client learning of it, unless a retry may hold it.
        var undo: [Transaction] = []
    }

    /// A waiter inspects the lock after one second for each ticket ahead of it, and counts at most this many tickets.
    private static let maxLookAhead = 5
    private static let maxEvictions = 64
    /// How long the lock may stay free before the first waiter is presumed dead or frozen.
    private static let stallTime = GatewayDuration.milliseconds(500)

    private let keys: EtcdLockKeys
    private let lease: LeaseID
    private let ownershipKey: [UInt8]
    private let own: Ticket
    /// The keys of the holder and with the lock's name, as they were last read.
    private var holder: StoredValue?
    private var named: StoredValue?
    /// When the ownership key was created, as it was last read; 0 if it was missing.
    private var ownershipCreated: LogIndex = 0
    /// The last write with which this request has taken or confirmed the lock.
    private var heldAt: LogIndex?
    /// The first ticket while the lock is free, and since which tick that has been so.
    private var stall: (ticket: [UInt8], version: LogIndex, since: GatewayInstant)?
    /// How many tickets the next eviction removes. It doubles while the lock stays free.
    private var evictions = 1

    init(_ keys: EtcdLockKeys, etcdID: UInt64, _ ticket: Ticket) {
        self.keys = keys
        lease = LeaseID(etcdID: etcdID)
        ownershipKey = keys.ownershipKey(etcdID)
        own = ticket
    }

    /// Reads the lock and the queue, and decides what to do next.
    func inspect() -> RequestStep {
        let wanted = [keys.holder, keys.name, ownershipKey, ticket].compactMap(\.self).map {
            TransactionReads.Read(key: $0, place: 0)
        }
        let reads = TransactionReads(then: wanted, maxBytes: WireLimits.maxTransactionReadBytes)
        return .read(.transaction(Transaction(then: []), reads), .linearizable) {
            [self] read, context throws(HTTPFailure) in
            // The results are in the order of `wanted`: holder, name, ownership key, and any ticket.
            let results = read.value.reads
            guard results.count == wanted.count, case .value(let holder) = results[0],
                case .value(let named) = results[1], case .value(let ownership) = results[2]
            else { throw .unexpectedResult }
            ownershipCreated = ownership?.created ?? 0
            if let holder, holder.bytes == ownershipKey {
                let taken: [[UInt8]] = named?.bytes == ownershipKey ? [keys.holder, keys.name] : [keys.holder]
                // Another write would void this request's own undo.
                let isOwnWrite: Bool = holder.version == heldAt && ownership != nil
                return isOwnWrite
                    ? respondIfFirst(holding: taken, at: holder.version) : confirm(taken, holder.version, context)
            }
            self.holder = holder
            self.named = named
            // A key with the lock's name that expires belongs to a native holder. A permanent one is only data.
            let isFree = holder == nil && named?.expiration == nil
            // The ticket was evicted, or its lease has ended, which storing it again reveals.
            if let ticket, results.last == .value(nil) { return join(ticket, context) }
            return nearestAhead { [self] nearest, count, context throws(HTTPFailure) in
                try proceed(isFree: isFree, behind: nearest, count: count, since: read.index, context)
            }
        }
    }

    private var ticket: [UInt8]? { own.key }
    private var hasName: Bool { named != nil }
    /// The holder's ownership key. Any client with the right can have stored something else there.
    private var holdersKey: [UInt8]? { holder.flatMap { keys.mayBeOwnershipKey($0.bytes) ? $0.bytes : nil } }
    private var ahead: KeyRange { KeyRange(start: keys.tickets.start, end: ticket ?? keys.tickets.end) }

    /// Takes the lock, joins the queue, or waits.
    ///
    /// - Parameters:
    ///   - nearest: the ticket directly ahead, or nil if this waiter is first.
    ///   - count: the number of tickets ahead, up to ``maxLookAhead``.
    private func proceed(
        isFree: Bool, behind nearest: [UInt8]?, count: Int, since index: LogIndex, _ context: RequestContext
    ) throws(HTTPFailure) -> RequestStep {
        if isFree, nearest == nil { return take(context) }
        guard ticket != nil else { return join(keys.ticket(after: nearest, lease: lease), context) }
        let waiting: RequestStep =
            if let nearest {
                wait(for: [nearest], since: index, atMost: .seconds(isFree ? 1 : count))
            } else {
                wait(
                    for: holder == nil ? [keys.name] : [keys.holder] + [holdersKey].compactMap(\.self), since: index,
                    atMost: .seconds(Self.maxLookAhead))
            }
        guard isFree else {
            stall = nil
            evictions = 1
            return finishUnlock(otherwise: waiting)
        }
        return ticketsAhead(in: ahead, isDescending: false, limit: evictions) { [self] first, context in
            evictIfStalled(first, context) ?? waiting
        }
    }

    // MARK: Steps

    /// Finds the nearest ticket ahead, and counts up to ``maxLookAhead`` of them.
    private func nearestAhead(
        then: @escaping ([UInt8]?, Int, RequestContext) throws(HTTPFailure) -> RequestStep
    ) -> RequestStep {
        // Ascending, because only that direction skips deleted ranges.
        ticketsAhead(in: ahead, isDescending: false, limit: Self.maxLookAhead) {
            [self] first, context throws(HTTPFailure) in
            guard first.count == Self.maxLookAhead else { return try then(first.last?.key, first.count, context) }
            return ticketsAhead(in: ahead, isDescending: true, limit: 1) { last, context throws(HTTPFailure) in
                try then(last.first?.key, first.count, context)
            }
        }
    }

    /// A page may be empty although tickets follow, if many were deleted.
    private func ticketsAhead(
        in range: KeyRange, isDescending: Bool, limit: Int, then: @escaping RequestStep.Continuation<[RangePage.Item]>
    ) -> RequestStep {
        let query = RangeQuery(
            start: range.start, end: range.end, limit: limit, maxBytes: .max, isDescending: isDescending, content: .keys
        )
        return .read(.page(query), .stale) { [self] read, context throws(HTTPFailure) in
            guard read.value.items.isEmpty, let next = read.value.next else {
                return try then(read.value.items, context)
            }
            let rest = isDescending ? KeyRange(start: range.start, end: next) : KeyRange(start: next, end: range.end)
            return ticketsAhead(in: rest, isDescending: isDescending, limit: limit, then: then)
        }
    }

    private func join(_ ticket: [UInt8], _ context: RequestContext) -> RequestStep {
        own.key = ticket
        return write(Transaction(then: [.put(key: ticket, value: ownershipKey, .leased(lease))]), context)
    }

    private func take(_ context: RequestContext) -> RequestStep {
        let taken = hasName ? [keys.holder] : [keys.holder, keys.name]
        var operations: [Transaction.Operation] = taken.map { .put(key: $0, value: ownershipKey, .leased(lease)) }
        operations.append(.put(key: ownershipKey, value: [], .leased(lease)))
        // Nodes remember a deleted range as empty, so later scans need not step over all past tickets.
        if let ticket {
            operations += [.deleteRange(start: keys.tickets.start, end: ticket, limit: nil), .delete(key: ticket)]
        }
        let reads = TransactionReads(
            then: [.init(key: keys.name, place: 0)], maxBytes: WireLimits.maxTransactionReadBytes)
        let transaction = Transaction(conditions: lockIsFree + [isSameOwnershipKey], then: operations)
        let body = Write.Body.transaction(transaction, reads: hasName ? reads : nil)
        return .write(context.forwarding(body)) { [self] written, context throws(HTTPFailure) in
            let result = try written.transaction()
            guard result.decision.outcome == .then else { return inspect() }
            // No condition can tell data from the key of a native holder that has replaced it meanwhile.
            if hasName, !Self.isPermanent(result.reads.first) {
                return write(release([keys.holder], at: written.version), context)
            }
            own.key = nil
            prepareUndo(of: written.version)
            return respondIfFirst(holding: taken, at: written.version)
        }
    }

    private static func isPermanent(_ read: TransactionReadResult?) -> Bool {
        if case .value(let value?)? = read { value.expiration == nil } else { false }
    }

    /// Deletes these keys and the ownership key, unless the holder's key was written after this version.
    private func release(_ taken: [[UInt8]], at version: LogIndex) -> Transaction {
        let isLastWrite = Transaction.Condition(key: keys.holder, .number(.version, .equal, [version.rawValue]))
        return Transaction(
            conditions: [isLastWrite] + taken.map { .init(key: $0, .value(.equal, ownershipKey)) },
            then: (taken + [ownershipKey]).map { .delete(key: $0) })
    }

    private func prepareUndo(of version: LogIndex) {
        // The lock's name may belong to data by then.
        own.undo = [[keys.holder, keys.name], [keys.holder]].map { release($0, at: version) }
    }

    /// For a lease that holds the lock already. Writing checks that the token may use the lease, restores the ownership
    /// key, and keeps an earlier request from giving the lock back.
    private func confirm(_ taken: [[UInt8]], _ version: LogIndex, _ context: RequestContext) -> RequestStep {
        // The first step of an unlock may have deleted the ownership key since it was read.
        var transaction = Transaction(
            conditions: [.init(key: keys.holder, .number(.version, .equal, [version.rawValue])), isSameOwnershipKey],
            then: [.put(key: keys.holder, value: ownershipKey, .leased(lease))])
        if ownershipCreated == 0 { transaction.then.append(.put(key: ownershipKey, value: [], .leased(lease))) }
        return .write(context.forwarding(.transaction(transaction))) { [self] written, context throws(HTTPFailure) in
            guard try written.transaction().decision.outcome == .then else { return inspect() }
            // Without its ownership key, the lease had unlocked. Otherwise its client may rely on an earlier grant.
            if ownershipCreated == 0 { prepareUndo(of: written.version) }
            return respondIfFirst(holding: taken, at: written.version)
        }
    }

    private var isSameOwnershipKey: Transaction.Condition {
        .init(key: ownershipKey, .number(.created, .equal, [ownershipCreated.rawValue]))
    }

    /// Nil if the first waiter still has time to take the lock.
    private func evictIfStalled(_ first: [RangePage.Item], _ context: RequestContext) -> RequestStep? {
        guard let head = first.first else { return nil }
        guard let stall, stall.ticket == head.key, stall.version == head.version else {
            stall = (ticket: head.key, version: head.version, since: context.host.now)
            return nil
        }
        guard context.host.now >= stall.since + Self.stallTime else { return nil }
        // A machine may have died with many waiters, and evicting them one by one would take too long.
        evictions = min(2 * evictions, Self.maxEvictions)
        let isUnchanged = Transaction.Condition(key: head.key, .number(.version, .equal, [head.version.rawValue]))
        return write(
            Transaction(conditions: lockIsFree + [isUnchanged], then: first.map { .delete(key: $0.key) }), context)
    }

    private func wait(for awaited: [[UInt8]], since index: LogIndex, atMost limit: GatewayDuration) -> RequestStep {
        // It watches its own ticket too, which is deleted if its lease expires or it is evicted.
        .watch(changes(to: awaited + [ticket].compactMap(\.self), since: index, atMost: limit), head: nil) {
            [self] _, _ in inspect()
        }
    }

    private func changes(to awaited: [[UInt8]], since index: LogIndex, atMost limit: GatewayDuration) -> WatchRequest {
        var request = WatchRequest()
        request.filter = WatchFilter(keys: awaited)
        request.isKeysOnly = true
        request.format = .elements
        request.since = index
        request.wait = limit
        request.isHint = true
        return request
    }

    /// The conditions that nobody holds the lock. For the key with the lock's name they test only whether it exists,
    /// because permanent data there may change meanwhile.
    private var lockIsFree: [Transaction.Condition] {
        [
            .init(key: keys.holder, .number(.version, .equal, [0])),
            .init(key: keys.name, .number(.version, hasName ? .notEqual : .equal, [0])),
        ]
    }

    /// Proposes `transaction`, and inspects the lock again whichever branch has run.
    private func write(_ transaction: Transaction, _ context: RequestContext) -> RequestStep {
        .write(context.forwarding(.transaction(transaction))) { [self] written, _ throws(HTTPFailure) in
            _ = try written.transaction()
            return inspect()
        }
    }

    private func respond(at version: LogIndex, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let ownershipKey = ownershipKey
        return .respond(try .etcd(at: version, context) { $0.field("key", base64: ownershipKey.span) })
    }
}

// MARK: - etcd's recipe

/// Clients of the recipe know only the ownership keys. They take turns in the order in which those were created, and
/// unlock by deleting theirs. Taking the lock stores such a key, so later clients wait for this one. If there are
/// earlier ones, the waiter gives the lock back, and keeps only that key as its place in their queue.
extension EtcdLockWaiter {
    private static let keysPerPage: Int = 1_000

    /// - Parameters:
    ///   - taken: the keys that name this lease as the holder.
    ///   - version: the write that has stored or confirmed them.
    private func respondIfFirst(holding taken: [[UInt8]], at version: LogIndex) -> RequestStep {
        heldAt = version
        if ownershipCreated == 0 { ownershipCreated = version }
        return findPredecessor(since: version) { [self] predecessor, _, context throws(HTTPFailure) in
            guard let predecessor else { return try respond(at: version, context) }
            return stepBack(behind: predecessor, releasing: taken, context)
        }
    }

    private func stepBack(behind predecessor: RangePage.Item, releasing taken: [[UInt8]], _ context: RequestContext)
        -> RequestStep
    {
        // As long as that key exists, no request of this lease was granted the lock.
        let created: UInt64 = predecessor.metadata.created.rawValue
        let isWaiting = Transaction.Condition(key: predecessor.key, .number(.created, .equal, [created]))
        // Rewriting the ownership key keeps an earlier request of this lease from deleting it.
        let transaction = Transaction(
            conditions: [isWaiting, isSameOwnershipKey] + taken.map { .init(key: $0, .value(.equal, ownershipKey)) },
            then: taken.map { .delete(key: $0) } + [.put(key: ownershipKey, value: [], .leased(lease))])
        return .write(context.forwarding(.transaction(transaction))) { [self] written, _ throws(HTTPFailure) in
            guard try written.transaction().decision.outcome == .then else { return inspect() }
            let isLastWrite = Transaction.Condition(
                key: ownershipKey, .number(.version, .equal, [written.version.rawValue]))
            own.undo = [Transaction(conditions: [isLastWrite], then: [.delete(key: ownershipKey)])]
            return awaitTurn(behind: predecessor, since: written.version)
        }
    }

    private func awaitTurn(behind predecessor: RangePage.Item, since index: LogIndex) -> RequestStep {
        let request = changes(to: [predecessor.key, ownershipKey], since: index, atMost: .seconds(Self.maxLookAhead))
        return .watch(request, head: nil) { [self] _, _ in
            findPredecessor(since: index) { [self] predecessor, index, _ in
                predecessor.map { awaitTurn(behind: $0, since: index) } ?? inspect()
            }
        }
    }

    /// Releases the lock if its holder has only deleted its ownership key.
    private func finishUnlock(otherwise waiting: RequestStep) -> RequestStep {
        guard let holder, let holdersKey else { return waiting }
        return .read(.get(holdersKey), .stale) { [self] read, context in
            guard read.value == nil else { return waiting }
            var versions: [(key: [UInt8], version: LogIndex)] = [(keys.holder, holder.version)]
            if let named, named.bytes == holder.bytes { versions.append((keys.name, named.version)) }
            let conditions: [Transaction.Condition] = (versions + [(holder.bytes, 0)]).map {
                .init(key: $0.key, .number(.version, .equal, [$0.version.rawValue]))
            }
            return write(Transaction(conditions: conditions, then: versions.map { .delete(key: $0.key) }), context)
        }
    }

    /// - Parameter then: also gets the index from which to watch it. It is not called if the own key is gone.
    private func findPredecessor(
        since index: LogIndex,
        then: @escaping (RangePage.Item?, LogIndex, RequestContext) throws(HTTPFailure) -> RequestStep
    ) -> RequestStep {
        findOlderKey(in: keys.ownershipKeys, since: index) { [self] found, _ in
            // This read comes last, because another request of this lease may give the lock back until then.
            .read(.get(ownershipKey), .stale) { [self] read, context throws(HTTPFailure) in
                guard read.value?.created == ownershipCreated else { return inspect() }
                return try then(found.value, found.index, context)
            }
        }
    }

    /// Finds the newest ownership key that is older than this lease's own, and the state in which it was seen.
    private func findOlderKey(
        in range: KeyRange, since index: LogIndex, newest: Served<RangePage.Item?>? = nil,
        then: @escaping RequestStep.Continuation<Served<RangePage.Item?>>
    ) -> RequestStep {
        let query = RangeQuery(
            start: range.start, end: range.end, limit: Self.keysPerPage, maxBytes: .max, content: .keys)
        return .read(.page(query), ReadOptions(.stale, minIndex: index)) { [self] read, context throws(HTTPFailure) in
            let older = read.value.items.filter {
                $0.metadata.created < ownershipCreated && $0.metadata.expiration?.lease != lease
                    && keys.isOwnershipKey($0)
            }
            let item = ([newest?.value].compactMap(\.self) + older).max { $0.metadata.created < $1.metadata.created }
            let found = Served(value: item, index: newest?.index ?? read.index)
            guard let next = read.value.next else { return try then(found, context) }
            return findOlderKey(in: KeyRange(start: next, end: range.end), since: index, newest: found, then: then)
        }
    }
}
