import NIOCore
import VikStorage
import VikTestSupport
import VikWire

/// A dictionary-based model of a cluster's state, derived only from its committed entries. The engine must match it.
package struct ClusterModel {
    package struct Lease: Equatable {
        package let ttl: ClusterDuration
        package var deadline: ClusterTime
        /// The time under which the lease appears in the deadline list.
        package var listed: ClusterTime
        let owner: TokenID?
        var etcdID: UInt64?
    }

    /// The newest configuration, which decides how leases get their ids, and which rules apply.
    package var configuration: Configuration?
    private var leaseOffset: UInt64?
    package var values: [[UInt8]: StoredValue] = [:]
    /// What watchers see of the last transaction.
    package private(set) var changes: [Change] = []
    package private(set) var leases: [LeaseID: Lease] = [:]
    package private(set) var keys = RunList()
    package private(set) var slots = RunList()
    package private(set) var access = TokenModel()
    /// The principal of the entry being applied.
    private var principal: Principal?

    /// How long each term's leader has served.
    private(set) var served: [Term: ClusterDuration] = [:]
    /// The number of internal (non-client) records in the engine, without those about its history.
    package private(set) var records = 0
    /// The clock's initial value, if the cluster started with existing data.
    private var firstTime: ClusterTime = 0

    package init() {}

    /// The state of an engine.
    package init(of engine: Engine) throws {
        let reader = engine.snapshotReader()
        var records = SnapshotRecords(of: reader.index)
        var firstRuns: [TokenID?: [[UInt8]: IdempotencyRecord]] = [:]
        var listedSlots: [(index: LogIndex, item: RememberedKey)] = []
        var slotRecords: [[UInt8]: SlotRecord] = [:]
        while let chunk = try reader.next(targetBytes: 1 << 20) {
            let outcome: Result<Void, SnapshotError> = chunk.withUnsafeReadableBytes { bytes in
                Result { () throws(SnapshotError) in
                    try records.forEach(in: bytes) { key, value in
                        let name = InternalKey.userKey(key)
                        guard key[0] == KeySpace.system.rawValue else {
                            values[Array(name)] = StoredValue(key, value)
                            return
                        }
                        self.records += 1
                        switch ClusterRecord(key: name) {
                        case .timeLabel, .labelRange, .labelRuns, .historyCutoffs, .archivedIndex: self.records -= 1
                        case .clock: firstTime = ClusterClock(value)!.time
                        case .lease(let id):
                            let lease = LeaseRecord(value)!
                            leases[id] = Lease(
                                ttl: lease.ttl, deadline: lease.deadline,
                                listed: lease.listedDeadline, owner: lease.owner, etcdID: lease.etcdID)
                        case .leaseOffset: leaseOffset = LeaseRecord.offset(value)!
                        case .configuration: configuration = try? Configuration(from: ByteBuffer(bytes: value))
                        case .firstRun(let key): firstRuns[nil, default: [:]][key] = IdempotencyRecord(value)!
                        case .ownedFirstRun(let owner, let key):
                            firstRuns[owner, default: [:]][key] = IdempotencyRecord(value)!
                        case .idempotencyShare(let owner):
                            keys.forgottenByOwner[owner] = IdempotencyShare(value)!.forgotten
                        case .slotShare(let owner): slots.forgottenByOwner[owner] = IdempotencyShare(value)!.forgotten
                        case .slot(let id): slotRecords[id] = SlotRecord(Array(value))!
                        case .listedSlot(let index): listedSlots.append((index, RememberedKey(value)!))
                        case .slotMemory:
                            self.records -= 1
                            slots.load(IdempotencyMemory(value)!)
                        case .token(let name): access.tokens[name] = TokenModel.Holder(Token(name: name, value)!)
                        case .tokenPolicy: access.mode = TokenPolicy(value)!.mode
                        case .idempotencyKey(let index):
                            let known = RememberedKey(value)!
                            let run = firstRuns[known.owner]![known.key]!
                            keys.runs.append(RememberedRun(known.key, known, listedAt: index, run))
                        case .idempotencyMemory: keys.load(IdempotencyMemory(value)!)
                        default: break
                        }
                    }
                }
            }
            try outcome.get()
        }
        for (index, item) in listedSlots {
            let record = slotRecords[item.key]!
            let key = ModelSlot(id: item.key, number: record.number, tail: record.tail).key
            slots.runs.append(RememberedRun(key, item, listedAt: index, record.run!))
        }
    }

    /// The time on the cluster's clock.
    package var time: ClusterTime { served.values.reduce(firstTime, +) }

    /// A key as a client sees it.
    package func told(_ key: [UInt8]) -> StoredValue? {
        values[key]?.relative(to: time)
    }

    // MARK: Entries

    package mutating func apply(_ transaction: Transaction, at index: LogIndex) -> Decision {
        changes = []
        principal = transaction.principal
        guard let key = transaction.idempotencyKey else { return decide(transaction, at: index) }
        var transaction = transaction
        transaction.idempotencyKey = nil
        transaction.principal = nil
        return once(key, transaction, at: index) { model in
            var decision = model.decide(transaction, at: index)
            if decision.deletions.count == 1, decision.deletions[0].next == nil,
                let rest = key.fingerprint?.continuation, !rest.isEmpty
            {
                decision.deletions[0].next = rest
            }
            return decision
        }
    }

    package mutating func apply(_ command: TokenCommand, at index: LogIndex) -> TokenOutcome {
        access.apply(command, at: index)
    }

    /// - Returns: the entry's result; and the command's outcome and deleted keys, unless it did not run.
    package mutating func apply(
        lease payload: ByteBuffer, at index: LogIndex
    ) throws -> (result: CommandResult, outcome: LeaseOutcome?, ended: [[UInt8]]) {
        var rest = payload
        let command = try LeaseCommand(from: payload)
        let prefixes = try LeaseCommand.removePrefixes(from: &rest)
        principal = prefixes.principal
        guard let key = prefixes.key else {
            let (outcome, ended) = apply(command, at: index)
            return (.leased(outcome), outcome, ended)
        }
        var run: (outcome: LeaseOutcome, ended: [[UInt8]])?
        let decision = once(key, at: index) { model in
            run = model.apply(command, at: index)
            return Decision(run!.outcome)
        }
        return (.decided(decision, []), run?.outcome, run?.ended ?? [])
    }

    /// Whether the principal is kept from a lease.
    private func isForbidden(_ id: LeaseID, evenIfOwnerless: Bool = false) -> Bool {
        guard let principal, principal.isEnforced, !principal.isAdmin, let lease = leases[id] else { return false }
        return lease.owner.map { $0 != principal.token } ?? evenIfOwnerless
    }

    /// Runs a write with an idempotency key.
    private mutating func once(
        _ key: IdempotencyKey, _ transaction: Transaction? = nil, at index: LogIndex,
        _ write: (inout ClusterModel) -> Decision
    ) -> Decision {
        let same = keys.runs.filter { $0.key == key.bytes }
        if let first = same.first(where: { $0.owner == principal?.token }) ?? same.first(where: { $0.owner == nil }) {
            return first.replay(for: key)
        }
        let hasSlots = (configuration?.level ?? .newest) >= .slots
        let slot = hasSlots ? ModelSlot(key.bytes) : nil
        let last = slot.flatMap { slot in slots.runs.first { ModelSlot($0.key)!.id == slot.id } }
        if let last, let slot, ModelSlot(last.key)!.number >= slot.number {
            return last.key == key.bytes ? last.replay(for: key) : Decision(.keySuperseded)
        }
        let list: WritableKeyPath<ClusterModel, RunList> = slot == nil ? \.keys : \.slots
        let lists = [self[keyPath: list], keys]
        guard !lists.contains(where: { $0.mayHaveForgotten(since: key.since, by: principal?.token) }) else {
            return Decision(.keyForgotten)
        }
        let owner = principal?.isEnforced == true ? principal?.token : nil
        let rules = RunList.Rules(key.memory, tokens: access.tokens.count, time: time, sparesShares: hasSlots)
        guard last != nil || self[keyPath: list].makeRoom(for: owner, rules) else { return Decision(.tooManyKeys) }
        let decision = write(&self)
        let start = slot == nil ? time : time + key.memory.minAge / 4
        var run = RememberedRun(
            key: key.bytes, owner: owner, listedAt: index, time: start, end: start + key.memory.maxAge, index: index,
            checksum: key.checksum, digest: key.fingerprint?.digest, transaction: transaction,
            decision: decision.withoutKeys)
        if let last, last.time >= time, last.owner == owner, key.since == 0 {
            run.listedAt = last.listedAt
            run.time = last.time
            run.end = last.end
        }
        self[keyPath: list].runs.removeAll { $0 == last }
        self[keyPath: list].runs.append(run)
        self[keyPath: list].runs.sort { $0.listedAt < $1.listedAt }
        return decision
    }

    private mutating func decide(_ transaction: Transaction, at index: LogIndex) -> Decision {
        let failed = transaction.conditions.flatMap { $0.ofEachKey(in: values) }.first { !$0.holds(in: values) }
        var decision = Decision(failed == nil ? .then : .otherwise)
        if let failed {
            let stored = values[failed.key]
            decision.found = stored?.version ?? 0
            decision.lease = stored?.expiration?.lease ?? 0
            if case .counter = failed.test, let stored, stored.number == nil {
                return Decision(.notANumber, found: stored.version)
            }
        }
        var changed = values
        var changes = [Change]()
        func store(_ key: [UInt8], _ value: StoredValue?) {
            changed[key] = value
            let bytes = value.map { ByteBuffer(bytes: $0.bytes) }
            let metadata = value?.relative(to: time).metadata
            changes.append(Change(key: ByteBuffer(bytes: key), value: bytes, metadata: metadata))
        }
        let hasSafeDefaults = (configuration?.level ?? .newest) >= .safeDefaults
        func put(_ key: [UInt8], _ bytes: [UInt8], _ expiration: Expiration?) {
            let before = changed[key]
            let etcdVersion = before.map { $0.version == index ? $0.etcdVersion : $0.etcdVersion + 1 } ?? 1
            store(
                key,
                StoredValue(
                    bytes: bytes, version: index, created: before?.created ?? index, writes: (before?.writes ?? 0) + 1,
                    expiration: expiration, etcdVersion: hasSafeDefaults ? etcdVersion : nil))
        }
        for operation in failed == nil ? transaction.then : transaction.otherwise {
            switch operation {
            case .put(let key, let value, _) where transaction.isBlind:
                store(key, StoredValue(bytes: value, version: index))
            case .put(let key, let value, let lifetime):
                let before = changed[key]
                let expiration: Expiration?
                switch lifetime {
                case .unlimited: expiration = nil
                case .limited(let ttl): expiration = .at(time + ttl)
                case .kept:
                    if hasSafeDefaults, before == nil, transaction.mayRun(decision.outcome, whileThereIs: key) {
                        return Decision(.keyMissing)
                    }
                    expiration = before?.expiration
                case .leased(let lease):
                    guard leases[lease] != nil else {
                        return Decision(.leaseOver, found: decision.found, lease: lease)
                    }
                    if isForbidden(lease) { return Decision(.leaseForbidden, found: decision.found, lease: lease) }
                    expiration = .withLease(leases[lease]?.etcdID ?? lease.rawValue)
                }
                put(key, value, expiration)
            case .increment(let key, let amount, let ttl):
                let expiration = ttl.map { Expiration.at(time + $0) }
                let value =
                    changed[key]
                    ?? StoredValue(bytes: [0x30], version: 0, created: index, writes: 0, expiration: expiration)
                guard let number = value.number else {
                    return Decision(.notANumber, found: value.version)
                }
                guard let sum = Int64(exactly: Int128(number) + Int128(amount)) else {
                    return Decision(.overflow, found: value.version)
                }
                put(key, Array("\(sum)".utf8), value.expiration)
                decision.numbers.append(sum)
            case .touch(let key, let ttl, let version):
                guard let value = changed[key] else { return Decision(.keyMissing) }
                if let version, version != value.version { return Decision(.versionDiffers, found: value.version) }
                if let lease = value.expiration?.lease {
                    return Decision(.keyLeased, found: value.version, lease: lease)
                }
                changed[key] = StoredValue(
                    bytes: value.bytes, version: value.version, created: value.created, writes: value.writes,
                    expiration: .at(time + ttl), etcdVersion: hasSafeDefaults ? value.etcdVersion : nil)
            case .delete(let key): store(key, nil)
            case .deleteRange(let start, let end, let limit):
                let found = changed.keys.filter {
                    !$0.lexicographicallyPrecedes(start) && (end.isEmpty || $0.lexicographicallyPrecedes(end))
                }.sorted { $0.lexicographicallyPrecedes($1) }
                let deleted = Array(found.prefix(limit ?? .max))
                for key in deleted { store(key, nil) }
                decision.deletions.append(
                    Decision.Deletion(keys: deleted, next: found.count > deleted.count ? found[deleted.count] : nil))
            }
        }
        guard decision.deletions.reduce(0, { $0 + $1.keys.count }) <= 1_000 else {
            return Decision(.rejected, found: decision.found)
        }
        values = changed
        self.changes = changes
        return decision
    }

    /// - Returns: the keys that expired, and the keys whose lease expired.
    package mutating func apply(_ clock: ClockEntry, in term: Term) -> (expired: [[UInt8]], leased: [[UInt8]]) {
        served[term] = max(served[term] ?? .zero, clock.served)
        var expired: [[UInt8]] = []
        var leased: [[UInt8]] = []
        for deadline in clock.due where deadline.time < time && expired.count + leased.count < 1_000 {
            switch deadline.subject {
            case .key(let key) where values[key]?.expiration == .at(deadline.time):
                values[key] = nil
                expired.append(key)
            case .lease(let id) where leases[id]?.listed == deadline.time:
                if leases[id]!.deadline >= time { leases[id]!.listed = leases[id]!.deadline } else { leased += end(id) }
            case .idempotencyKeys:
                keys.expire(at: time)
                slots.expire(at: time)
            case .key, .lease: break
            }
        }
        return (expired, leased)
    }

    /// - Returns: the outcome, and the keys that were deleted.
    private mutating func apply(_ command: LeaseCommand, at index: LogIndex) -> (
        outcome: LeaseOutcome, ended: [[UInt8]]
    ) {
        func lease(_ ttl: ClusterDuration, etcdID: UInt64? = nil) -> Lease {
            Lease(
                ttl: ttl, deadline: time + ttl, listed: time + ttl,
                owner: principal?.token, etcdID: etcdID)
        }
        switch command {
        case .grant(let ttl):
            if let configuration, configuration.level >= .leaseIDs {
                var offset = leaseOffset ?? LeaseID.firstOffset(in: configuration.clusterID)
                while leases[LeaseID(grantedAt: index, offset: offset)] != nil {
                    offset = LeaseID.offset(after: offset, at: index)
                }
                leaseOffset = offset
            }
            let granted = lease(ttl)
            leases[LeaseID(grantedAt: index, offset: leaseOffset ?? 0)] = granted
            return (.granted(id: leaseOffset.map { LeaseID(grantedAt: index, offset: $0) }), [])
        case .grantChosen(let etcdID, let ttl):
            let id = LeaseID(etcdID: etcdID)
            let granted = lease(ttl, etcdID: etcdID)
            guard leases[id] == nil else { return (.exists, []) }
            leases[id] = granted
            return (.granted(id: id), [])
        case .renew(let ids):
            if let other = ids.first(where: { isForbidden($0) }) { return (.forbidden(other), []) }
            let known = ids.filter { leases[$0] != nil }
            for id in known { leases[id]!.deadline = time + leases[id]!.ttl }
            let shortest = known.map { leases[$0]!.ttl }.min()
            return (.renewed(shortestTTL: shortest ?? .zero, gone: ids.filter { leases[$0] == nil }), [])
        case .end(let id):
            guard leases[id] != nil else { return (.ended(keys: nil), []) }
            if isForbidden(id, evenIfOwnerless: true) { return (.forbidden(id), []) }
            let ended = end(id)
            return (.ended(keys: ended.count), ended)
        }
    }

    private mutating func end(_ id: LeaseID) -> [[UInt8]] {
        leases[id] = nil
        let keys = values.filter { $0.value.expiration?.lease == id }.keys.sorted { $0.lexicographicallyPrecedes($1) }
        for key in keys { values[key] = nil }
        return keys
    }
}

extension StoredValue {
    var number: Int64? {
        let text = String(decoding: bytes, as: UTF8.self)
        return text.utf8.count <= 20 && !text.hasPrefix("+") ? Int64(text) : nil
    }
}

extension Transaction {
    /// Whether its conditions let a branch run while `key` exists, or never while it is missing.
    fileprivate func mayRun(_ outcome: Decision.Outcome, whileThereIs key: [UInt8]) -> Bool {
        guard outcome == .then || conditions.count == 1 else { return true }
        return !conditions.contains { condition in
            guard condition.key == key, condition.end == nil, case .number(_, _, let operands) = condition.test
            else { return false }
            func choosesBranch(_ number: UInt64) -> Bool {
                let index = LogIndex(rawValue: number)
                let value = StoredValue(bytes: [], version: index, created: index, writes: number, etcdVersion: number)
                return condition.holds(in: [key: value]) == (outcome == .then)
            }
            let ofExistingKeys = (operands + operands.map { $0 &+ 1 } + [1]).filter { $0 > 0 }
            return choosesBranch(0) && !ofExistingKeys.contains(where: choosesBranch)
        }
    }
}

extension Transaction.Condition {
    /// The same test of single keys. The empty key, which never exists, stands for an empty range.
    fileprivate func ofEachKey(in values: [[UInt8]: StoredValue]) -> [Self] {
        guard let end else { return [self] }
        let keys = values.keys.filter {
            !$0.lexicographicallyPrecedes(key) && (end.isEmpty || $0.lexicographicallyPrecedes(end))
        }
        return (keys.isEmpty ? [[]] : keys.sorted { $0.lexicographicallyPrecedes($1) }).map { Self(key: $0, test) }
    }

    fileprivate func holds(in values: [[UInt8]: StoredValue]) -> Bool {
        let stored = values[key]
        switch test {
        case .counter(let comparison, let operand):
            guard let number = stored == nil ? 0 : stored?.number else { return false }
            return [.equal: number == operand, .notEqual: number != operand, .less: number < operand][comparison]
                ?? (number > operand)
        case .value(let comparison, let operand):
            guard let bytes = stored?.bytes else { return false }
            return switch comparison {
            case .equal: bytes == operand
            case .notEqual: bytes != operand
            case .less: bytes.lexicographicallyPrecedes(operand)
            case .greater: operand.lexicographicallyPrecedes(bytes)
            }
        case .number(let number, let comparison, let operands):
            let found =
                switch number {
                case .version: stored?.version.rawValue ?? 0
                case .created: stored?.created.rawValue ?? 0
                case .writes: stored?.writes ?? 0
                case .etcdVersion: stored?.etcdVersion ?? 0
                }
            return switch comparison {
            case .equal: operands.contains(found)
            case .notEqual: operands.allSatisfy { $0 != found }
            case .less: operands.allSatisfy { found < $0 }
            case .greater: operands.allSatisfy { found > $0 }
            }
        }
    }
}
