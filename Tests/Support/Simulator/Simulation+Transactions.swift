import VikPlatform
import VikServiceTestSupport
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Clients that issue conditional writes. Most conditions hold at the time they are issued.
extension Simulation {
    func issueTransaction(on key: String, client: Int, at node: SimulatedNode) {
        let requestID = clients.makeRequestID()
        let bytes = Array(key.utf8)
        var found: StoredValue?
        judging(node) { found = oracle.model.get(key, at: oracle.committedIndex) }
        var made = 0
        func value() -> [UInt8] {
            made += 1
            return SimulatedValue.bytes("\(requestID)-\(made)", padding: 0)
        }
        let condition: Transaction.Test =
            switch Int.random(in: 0..<4, using: &random) {
            case 0: .number(.writes, .equal, [found?.writes ?? 0])
            case 1: .number(.created, .equal, [found?.created.rawValue ?? 0])
            default: .number(.version, .equal, [found?.version.rawValue ?? 0])
            }
        func lifetime() -> Lifetime {
            switch Int.random(in: 0..<10, using: &random) {
            case 0..<2: .limited(.milliseconds(draw(1_000...2_000)))
            case 2: .kept
            case 3..<5: clients.leases.randomElement(using: &random).map { .leased($0) } ?? .leased(1)
            default: .unlimited
            }
        }
        var transaction = Transaction(
            conditions: [.init(key: bytes, condition)], then: [.put(key: bytes, value: value(), lifetime())])
        let other = Array(clients.keys.randomElement(using: &random)!.utf8)
        switch Int.random(in: 0..<6, using: &random) {
        case 0: transaction.then.append(.put(key: other, value: value()))
        case 1: transaction.then.append(.delete(key: other))
        case 2: transaction.then.append(.deleteRange(start: other, end: [], limit: 2))
        case 3: transaction.otherwise = [.put(key: other, value: value())]
        default: break
        }
        if oracle.configuration?.level ?? .first >= .leaseIDs, chance(20) {
            // No client writes a counter, so it is 0.
            let counter = Transaction.Condition(key: Array("counter".utf8), .counter(.greater, chance(80) ? -1 : 0))
            let range = Transaction.Condition(key: other, end: [], .number(.writes, .less, [draw(1...8)]))
            transaction.conditions.append(chance(50) ? counter : range)
        }
        if chance(30) {
            var since: LogIndex = 0
            // Every log begins with a configuration.
            judging(node) { since = max(1, oracle.committedIndex) }
            var key = Array("\(requestID)".utf8)
            if chance(50) { judging(node) { key = ModelSlot.random(on: oracle.model.newest, &random).key } }
            transaction.idempotencyKey = .random(key, for: transaction, since: since, &random)
            // Only this guarantees that no transaction runs twice.
            transaction.idempotencyKey!.since = since
        }
        // A transaction without reads would expose reads that another client requested at the same log index.
        let reads = chance(50) ? readsAlong(transaction) : nil
        issue(.transaction(transaction, reads), client: client, at: node, requestID: requestID)
    }

    /// Retries a transaction that was executed, or whose outcome is unknown to its client.
    ///
    /// - Returns: whether there was a transaction to retry.
    func repeatTransaction(client: Int, at node: SimulatedNode) -> Bool {
        guard !node.isFormer, let transaction = clients.repeatable.suffix(20).randomElement(using: &random) else {
            return false
        }
        let requestID = clients.makeRequestID()
        clients.repetitions.insert(requestID)
        issue(
            .transaction(transaction, chance(50) ? readsAlong(transaction) : nil), client: client, at: node,
            requestID: requestID)
        return true
    }

    /// Most renewals find their lease alive, because clients renew in time.
    func issueLease(client: Int, at node: SimulatedNode) {
        let known = clients.leases.suffix(8)
        let hasLeaseIDs = oracle.configuration?.level ?? .first >= .leaseIDs
        let command: LeaseCommand =
            switch Int.random(in: 0..<10, using: &random) {
            case 2 where hasLeaseIDs:
                .grantChosen(etcdID: .randomEtcdID(&random), ttl: .milliseconds(draw(1_000...2_000)))
            case 0..<3: .grant(ttl: .milliseconds(draw(1_000...2_000)))
            // One lease that is gone keeps a renewal of several from getting an early reply.
            case 3..<6: .renew([known.randomElement(using: &random) ?? 1])
            case 9: .end(known.randomElement(using: &random) ?? 1)
            default: .renew(known.isEmpty ? [1] : Array(known))
            }
        issue(.lease(command), client: client, at: node)
    }

    func record(_ command: LeaseCommand, _ request: SimulatedRequest, _ outcome: AnyOutcome?) {
        guard case .written(let version, .leased(let result)) = outcome else { return }
        clients.leaderHint = request.node.position
        switch result {
        // Other clients' leases must not be revoked by chance.
        case .granted(let id):
            if request.client < profile.clientCount { clients.leases.append(id ?? LeaseID(grantedAt: version)) }
        case .renewed(_, let gone):
            guard case .renew(let leases) = command else { return }
            coverage[.leasesRenewed] += leases.count - gone.count
        case .ended, .forbidden, .exists: break
        }
    }

    /// A process's clock. It runs slightly fast or slow, and only differences between readings are meaningful.
    func makeClock() -> () -> MonotonicInstant {
        let start = draw(1...1 << 40)
        let speed = draw(999_200...1_000_800)
        return { [unowned self] in MonotonicInstant(nanoseconds: start + now * speed / 1_000) }
    }

    /// The true time of day, in seconds.
    var timeOfDay: UInt64 { 1_800_000_000 + now / 1_000_000 }

    /// Some machines' clocks are off by seconds, and a few by an hour or a year in either direction. Half of them are
    /// corrected after a while.
    func makeWallClock() -> () -> UnixTime {
        let large = [-31_536_000, -3_600, 3_600, 31_536_000][Int(draw(0...3))]
        let error = chance(60) ? 0 : chance(50) ? Int(draw(0...6)) - 3 : large
        let correctedAt = chance(50) ? now + draw(0...10_000_000) : .max
        return { [unowned self] in UnixTime(seconds: UInt64(Int(timeOfDay) + (now < correctedAt ? error : 0))) }
    }

    /// Reads the condition's key before and after the transaction's operations.
    private func readsAlong(_ transaction: Transaction) -> TransactionReads {
        let key = transaction.conditions[0].key
        return TransactionReads(
            then: [.init(key: key, place: 0), .init(key: key, place: transaction.then.count)],
            otherwise: [.init(key: key, place: 0), .init(key: key, place: transaction.otherwise.count)],
            maxBytes: WireLimits.maxTransactionReadBytes)
    }

    func transactionReadsMatchModel(
        _ result: CommandResult, _ transaction: Transaction, _ wanted: TransactionReads?, at index: LogIndex
    ) -> Bool {
        guard case .decided(let decision, let reads) = result else { return false }
        if decision.firstRun != 0 { return reads.allSatisfy { $0 == .omitted } }
        if ![.then, .otherwise].contains(decision.outcome) || wanted == nil { return reads.isEmpty }
        let key = String(decoding: transaction.conditions[0].key, as: UTF8.self)
        return reads == [index - 1, index].map { .value(oracle.model.get(key, at: $0)) }
    }

    /// A transaction's writes, as far as its client knows. Without a response, either branch may have taken effect.
    func effects(
        of transaction: Transaction, _ requestID: UInt64, _ outcome: AnyOutcome?
    ) -> [(key: String, value: String?)] {
        // The effects are recorded with the first attempt.
        if clients.repetitions.contains(requestID) {
            noteRepetition(outcome)
            return []
        }
        if transaction.idempotencyKey != nil, !isJudgingFormer, mayHaveRun(outcome) {
            clients.repeatable.append(transaction)
        }
        guard case .written(let version, .decided(let answer, _)) = outcome else {
            return items(transaction.then) + items(transaction.otherwise)
        }
        // The response does not list the deleted keys if the transaction was forwarded.
        let decision = oracle.model.decisions[version] ?? answer
        switch decision.outcome {
        case .leaseOver:
            coverage[.leasesMissed] += 1
            return []
        case .keySuperseded:
            coverage[.keysSuperseded] += 1
            return []
        case .keyForgotten, .tooManyKeys: return []
        default: break
        }
        coverage[decision.outcome == .then ? .conditionsMet : .conditionsFailed] += 1
        var deletions = decision.deletions[...]
        var newest: [String: String?] = [:]
        for operation in decision.outcome == .then ? transaction.then : transaction.otherwise {
            if case .deleteRange = operation {
                for key in deletions.removeFirst().keys { newest[String(decoding: key, as: UTF8.self)] = .some(nil) }
            } else {
                for (key, value) in items([operation]) { newest[key] = .some(value) }
            }
        }
        return newest.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// Retrying a transaction that never ran would have effects that the client history does not record.
    private func mayHaveRun(_ outcome: AnyOutcome?) -> Bool {
        switch outcome {
        case .notApplied: false
        case .written(_, .decided(let decision, _)): !decision.outcome.rejectsKey
        default: true
        }
    }

    private func noteRepetition(_ outcome: AnyOutcome?) {
        guard case .written(_, .decided(let decision, _)) = outcome else { return }
        if decision.firstRun != 0 {
            coverage[.repetitionsAnswered] += 1
        } else {
            coverage[decision.outcome.rejectsKey ? .keysForgotten : .repetitionsCarriedOut] += 1
        }
    }

    private func items(_ operations: [Transaction.Operation]) -> [(key: String, value: String?)] {
        operations.flatMap { operation -> [(key: String, value: String?)] in
            switch operation {
            case .put(let key, let value, _): [(String(decoding: key, as: UTF8.self), SimulatedValue.name(value))]
            case .delete(let key): [(String(decoding: key, as: UTF8.self), nil)]
            case .touch: []
            case .increment: preconditionFailure("only HTTP clients send these")
            case .deleteRange(let start, _, _):
                clients.keys.filter { !$0.utf8.lexicographicallyPrecedes(start) }.map { ($0, nil) }
            }
        }
    }
}
