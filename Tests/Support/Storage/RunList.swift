import VikStorage
import VikWire

/// The first run of a write with an idempotency key.
package struct RememberedRun: Equatable {
    let key: [UInt8]
    let owner: TokenID?
    /// Its place in its list. A slot may keep that of an earlier run.
    var listedAt: LogIndex
    var time: ClusterTime
    var end: ClusterTime
    let index: LogIndex
    let checksum: UInt64
    let digest: [UInt8]?
    /// Nil for a lease command, or if the run comes from the cluster's initial data.
    let transaction: Transaction?
    let decision: Decision

    func replay(for key: IdempotencyKey) -> Decision {
        var decision = decision
        decision.firstRun = index
        if let digest, let other = key.fingerprint?.digest {
            decision.isExactReplay = true
            return digest == other ? decision : Decision(.keyReused)
        }
        return checksum == key.checksum ? decision : Decision(.keyReused)
    }
}

extension RememberedRun {
    init(_ key: [UInt8], _ item: RememberedKey, listedAt: LogIndex, _ record: IdempotencyRecord) {
        self.init(
            key: key, owner: item.owner, listedAt: listedAt, time: item.time, end: item.end, index: record.index,
            checksum: record.checksum, digest: record.digest, transaction: nil, decision: record.decision)
    }
}

/// A model of the cluster's list of idempotency keys, or of slots.
package struct RunList {
    struct Rules {
        let limit: Int
        let share: Int
        let isOld: (RememberedRun) -> Bool
        let sparesShares: Bool

        init(_ memory: IdempotencyKey.Memory, tokens: Int, time: ClusterTime, sparesShares: Bool) {
            limit = Int(memory.maxKeys)
            share = max(1, limit / max(1, tokens))
            isOld = { $0.time + memory.minAge < time }
            self.sparesShares = sparesShares
        }
    }

    /// Oldest first.
    package internal(set) var runs: [RememberedRun] = []
    /// Runs up to this index have been forgotten.
    private var forgotten: LogIndex = 0
    /// Those up to this one too, unless they were within a share.
    private var searched: LogIndex = 0
    var forgottenByOwner: [TokenID: LogIndex] = [:]

    mutating func load(_ memory: IdempotencyMemory) {
        forgotten = memory.forgotten
        searched = memory.searched
    }

    func mayHaveForgotten(since: LogIndex, by token: TokenID?) -> Bool {
        since != 0 && since < max(forgotten, searched, token.flatMap { forgottenByOwner[$0] } ?? 0)
    }

    /// - Returns: false if there is none.
    mutating func makeRoom(for owner: TokenID?, _ rules: Rules) -> Bool {
        let own = owner == nil ? [] : runs.filter { $0.owner == owner }
        guard runs.count >= rules.limit, owner == nil || own.count >= rules.share else { return true }
        if let owner, case let old = own.prefix(2).prefix(while: rules.isOld), let last = old.last {
            forget(Array(old))
            forgottenByOwner[owner] = last.listedAt
            return true
        }
        if owner != nil, rules.sparesShares { return evictBeyondShares(rules, ownCount: own.count) }
        let old = runs.prefix(2).prefix { rules.isOld($0) && (own.count <= rules.limit / 2 || $0.owner == nil) }
        guard let last = old.last else { return false }
        forget(Array(old))
        forgotten = last.listedAt
        return true
    }

    private mutating func evictBeyondShares(_ rules: Rules, ownCount: Int) -> Bool {
        var next = self
        var evicted: [RememberedRun] = []
        var spared = 0
        func pass(through index: LogIndex) {
            if spared == 0, searched <= forgotten { next.forgotten = index } else { next.searched = index }
        }
        for run in runs.filter({ $0.listedAt > max(forgotten, searched) }).prefix(8) {
            guard rules.isOld(run), evicted.count < 2 else { break }
            let theirs = runs.filter { $0.owner == run.owner }
            if run.owner != nil, theirs.count > rules.share {
                evicted += theirs.prefix(min(2 - evicted.count, theirs.count - rules.share)).prefix(while: rules.isOld)
                pass(through: run.listedAt - 1)
                break
            }
            if run.owner == nil { evicted.append(run) } else { spared += 1 }
            pass(through: run.listedAt)
        }
        let mayGrow = next.searched > next.forgotten && ownCount <= rules.limit / 2 && runs.count < 2 * rules.limit
        guard !evicted.isEmpty || spared == 8 || mayGrow else { return false }
        self = next
        forget(evicted)
        return true
    }

    mutating func expire(at time: ClusterTime) {
        let old = runs.prefix(1_000).prefix { $0.end < time }
        forgotten = old.last?.listedAt ?? forgotten
        forget(Array(old))
    }

    private mutating func forget(_ old: [RememberedRun]) {
        runs.removeAll { run in old.contains { $0.index == run.index } }
        for run in old {
            guard let owner = run.owner else { continue }
            forgottenByOwner[owner] = runs.contains { $0.owner == owner } ? run.listedAt : nil
        }
    }
}

/// An idempotency key that names a slot, made and parsed independently of the node.
package struct ModelSlot {
    package let id: [UInt8]
    package let number: UInt64
    let tail: UInt64

    init(id: [UInt8], number: UInt64, tail: UInt64) {
        self.id = id
        self.number = number
        self.tail = tail
    }

    package init(_ id: UInt64, number: UInt64, tail: UInt64 = 0) {
        let bytes = withUnsafeBytes(of: id.bigEndian) { Array($0) }
        self.init(id: bytes + bytes, number: number, tail: tail)
    }

    init?(_ key: [UInt8]) {
        let parts = key.split(separator: UInt8(ascii: ".")).map { String(decoding: $0, as: UTF8.self) }
        guard parts.count == 4, let id = UInt128(parts[1], radix: 16), let number = UInt64(parts[2]), number < 1 << 63,
            let tail = UInt64(parts[3], radix: 16)
        else { return nil }
        self.init(id: withUnsafeBytes(of: id.bigEndian) { Array($0) }, number: number, tail: tail)
        guard self.key == key else { return nil }
    }

    package var key: [UInt8] { Array(text.utf8) }

    package var text: String {
        func hex(_ bytes: [UInt8]) -> String { bytes.map { String(256 + Int($0), radix: 16).dropFirst() }.joined() }
        return "slot.\(hex(id)).\(number).\(hex(withUnsafeBytes(of: tail.bigEndian) { Array($0) }))"
    }
}
