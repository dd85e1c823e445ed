import NIOCore
import VikTestSupport
import VikWire

/// The TTLs of random keys and leases.
private let ttls: ClosedRange<ClusterDuration> = .seconds(1) ... .seconds(5)

extension ClockEntry {
    /// An entry that expires some of the model's deadlines, and possibly one that the model does not have.
    package static func random(on model: ClusterModel, in term: Term, _ random: inout SplitMix64) -> ClockEntry {
        var due: [Deadline] = []
        for key in model.values.keys.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            guard case .at(let time) = model.values[key]?.expiration, Int.random(in: 0..<4, using: &random) > 0 else {
                continue
            }
            due.append(
                Deadline(
                    Int.random(in: 0..<8, using: &random) == 0 ? time - .milliseconds(1) : time, .key(key)))
        }
        for id in model.leases.keys.sorted() where Int.random(in: 0..<4, using: &random) > 0 {
            due.append(Deadline(model.leases[id]!.listed, .lease(id)))
        }
        if let end = [model.keys, model.slots].compactMap({ $0.runs.first?.end }).min() {
            due.insert(Deadline(end, .idempotencyKeys), at: 0)
        }
        return ClockEntry(
            served: model.served[term, default: .zero] + .random(in: .zero ... .milliseconds(1_500), using: &random),
            due: Array(due.prefix(20)))
    }
}

extension CleanupEntry {
    /// Every deadline and lease attachment, stale or not.
    package static let everything = CleanupEntry(
        ["d", "k"].map { RecordRange(first: Array($0.utf8), last: Array($0.utf8) + [0xFF]) })
}

extension LeaseCommand {
    /// A random command, usually for an existing lease.
    package static func random(on model: ClusterModel, _ random: inout SplitMix64) -> LeaseCommand {
        let known = model.leases.keys.sorted() + [1]
        return switch Int.random(in: 0..<7, using: &random) {
        case 6: .grantChosen(etcdID: .randomEtcdID(&random), ttl: .random(in: ttls, using: &random))
        case 0..<3: .grant(ttl: .random(in: ttls, using: &random))
        case 3..<5: .renew(known.filter { _ in Bool.random(using: &random) } + [known.randomElement(using: &random)!])
        default: .end(known.randomElement(using: &random)!)
        }
    }
}

extension UInt64 {
    /// One of a few, so that some are chosen twice.
    package static func randomEtcdID(_ random: inout SplitMix64) -> UInt64 {
        [1 << 40, 1 << 53, 7_587_821_338_341_002_662, 1 << 63, .max].randomElement(using: &random)!
    }
}

extension Transaction {
    /// A transaction of a few conditions and operations, about half of whose conditions hold.
    ///
    /// - Parameter key: makes a key.
    package static func random(
        on model: ClusterModel, key: @escaping (inout SplitMix64) -> [UInt8],
        value: (inout SplitMix64) -> [UInt8], _ random: inout SplitMix64
    ) -> Transaction {
        let values = model.values
        let makeKey = key
        let leases = model.leases.keys.sorted()
        func lifetime(_ random: inout SplitMix64) -> Lifetime {
            switch Int.random(in: 0..<10, using: &random) {
            case 0: .kept
            case 1: .limited(.random(in: ttls, using: &random))
            case 2: leases.randomElement(using: &random).map { .leased($0) } ?? .unlimited
            case 3: Int.random(in: 0..<10, using: &random) == 0 ? .leased(1) : .unlimited
            default: .unlimited
            }
        }
        func condition(_ random: inout SplitMix64) -> Condition {
            let key = key(&random)
            let stored = values[key]
            let comparison = Comparison.allCases.randomElement(using: &random)!
            switch Int.random(in: 0..<8, using: &random) {
            case 0:
                let counter = Array("counter \(Int.random(in: 0..<4, using: &random))".utf8)
                let operand = (values[counter]?.number ?? 0) &+ .random(in: -1...1, using: &random)
                return Condition(key: Bool.random(using: &random) ? counter : key, .counter(comparison, operand))
            case 1:
                let end = Bool.random(using: &random) ? makeKey(&random) : []
                return Condition(key: key, end: end, .number(.writes, comparison, [.random(in: 0...3, using: &random)]))
            default: break
            }
            if Int.random(in: 0..<4, using: &random) == 0 {
                let isSame = Bool.random(using: &random)
                return Condition(key: key, .value(comparison, isSame ? stored?.bytes ?? [] : value(&random)))
            }
            let number = Number.allCases.randomElement(using: &random)!
            let found =
                switch number {
                case .version: stored?.version.rawValue ?? 0
                case .created: stored?.created.rawValue ?? 0
                case .writes: stored?.writes ?? 0
                case .etcdVersion: stored?.etcdVersion ?? 0
                }
            var operands = [Bool.random(using: &random) ? found : found + UInt64.random(in: 0...3, using: &random)]
            if comparison == .equal || comparison == .notEqual, Bool.random(using: &random) {
                operands.append(found + 1)
            }
            return Condition(key: key, .number(number, comparison, operands))
        }
        var touches = 0
        func operation(_ random: inout SplitMix64) -> Operation {
            switch Int.random(in: 0..<12, using: &random) {
            case 10:
                let amount = [1, -7, 1 << 62, .min].randomElement(using: &random)! as Int64
                let ttl = Bool.random(using: &random) ? ClusterDuration.random(in: ttls, using: &random) : nil
                let counter = Array("counter \(Int.random(in: 0..<4, using: &random))".utf8)
                let isCounter = Int.random(in: 0..<8, using: &random) > 0
                return .increment(key: isCounter ? counter : key(&random), by: amount, ttl: ttl)
            case 11 where touches < Transaction.maxTouches:
                touches += 1
                let existing = values.keys.sorted { $0.lexicographicallyPrecedes($1) }.randomElement(using: &random)
                let key = Int.random(in: 0..<8, using: &random) > 0 ? existing ?? key(&random) : key(&random)
                let version = Bool.random(using: &random) ? values[key]?.version : nil
                return .touch(key: key, ttl: .random(in: ttls, using: &random), version: version)
            case 0..<6: return .put(key: key(&random), value: value(&random), lifetime(&random))
            case 6..<8: return .delete(key: key(&random))
            default:
                let bounds = [key(&random), key(&random)].sorted { $0.lexicographicallyPrecedes($1) }
                return .deleteRange(
                    start: Int.random(in: 0..<10, using: &random) == 0 ? [] : bounds[0],
                    end: Int.random(in: 0..<10, using: &random) == 0 ? [] : bounds[1],
                    limit: Bool.random(using: &random) ? Int.random(in: 1...5, using: &random) : nil)
            }
        }
        // Long transactions are evaluated differently.
        let most = Int.random(in: 0..<8, using: &random) == 0 ? 24 : 5
        var transaction = Transaction(
            conditions: (0..<Int.random(in: 0...2, using: &random)).map { _ in condition(&random) },
            then: (0..<Int.random(in: 0...most, using: &random)).map { _ in operation(&random) },
            otherwise: (0..<Int.random(in: 0...3, using: &random)).map { _ in operation(&random) })
        guard Int.random(in: 0..<3, using: &random) == 0 else { return transaction }
        if Bool.random(using: &random) {
            transaction.isBlind = true
            transaction.conditions.removeAll { [$0].level > .transactions }
            transaction.then = transaction.then.map(\.forBlindTransaction)
            transaction.otherwise = transaction.otherwise.map(\.forBlindTransaction)
        }
        // Half of the transactions with an idempotency key retry an earlier one.
        var key = Array("key \(Int.random(in: 0..<20, using: &random))".utf8)
        if Bool.random(using: &random) { key = ModelSlot.random(on: model, &random).key }
        let runs = model.keys.runs + model.slots.runs
        if Bool.random(using: &random), let run = runs.randomElement(using: &random), let first = run.transaction {
            transaction = first
            key = run.key
        }
        transaction.idempotencyKey = .random(
            key, for: transaction, since: runs.randomElement(using: &random)?.index ?? 0, &random)
        return transaction
    }
}

extension Transaction.Operation {
    fileprivate var forBlindTransaction: Self {
        switch self {
        case .put(let key, let value, _): .put(key: key, value: value)
        case .increment, .touch: .delete(key: key)
        case .delete, .deleteRange: self
        }
    }
}

extension ModelSlot {
    /// One of a few slots, mostly with its next number. Other numbers are those of clones and delayed attempts.
    package static func random(on model: ClusterModel, _ random: inout SplitMix64) -> ModelSlot {
        let first = ModelSlot(.random(in: 0..<10, using: &random), number: 1)
        let last = model.slots.runs.map { ModelSlot($0.key)! }.first { $0.id == first.id }?.number ?? 1
        let number = [last + 1, last + 1, last + 1, last + 7, last, last / 2].randomElement(using: &random)!
        return ModelSlot(id: first.id, number: number, tail: random.next())
    }
}

extension IdempotencyKey {
    /// A random key that the cluster soon forgets.
    package static func random(
        _ bytes: [UInt8], for transaction: Transaction, since: LogIndex, _ random: inout SplitMix64
    ) -> IdempotencyKey {
        var memory = Memory()
        memory.maxAge = .milliseconds(UInt64(UInt32.random(in: 0...4_000, using: &random)))
        memory.maxKeys = .random(in: 1...8, using: &random)
        memory.minAge = .milliseconds(UInt64(UInt32.random(in: 0...1_000, using: &random)))
        let request = transaction.encoded()
        var key = IdempotencyKey(bytes, for: request, since: Bool.random(using: &random) ? since : 0, memory)
        // As during an upgrade, some attempts have no fingerprint.
        if Int.random(in: 0..<4, using: &random) > 0 {
            key.fingerprint = Fingerprint(digest: request.sha256)
        }
        return key
    }
}
