import NIOCore
import VikStorage
import VikWire

/// Keeps waiting writes to the same key in their order of arrival (invariant 45). A write is *blocked* while an earlier
/// one that may change one of its keys is still waiting. Writes are identified by ascending numbers.
struct KeyOrder {
    /// What a write may change. It may overstate that, which only delays the write.
    private struct Footprint {
        var hashes: [UInt64] = []
        /// The lowest and the highest of the keys behind `hashes`, for comparisons with ranges.
        var first: [UInt8] = []
        var last: [UInt8] = []
        var ranges: [KeyRange] = []

        init(_ proposal: Proposal) {
            switch proposal.outline {
            case .command: Command.forEachOperation(inValid: proposal.payload) { key, _ in add(key) }
            case .transaction(let transaction):
                for operation in transaction.then + transaction.otherwise {
                    if let range = operation.rangeOfManyKeys {
                        ranges.append(range)
                    } else {
                        operation.key.withUnsafeBytes { add($0) }
                    }
                }
            // Token commands count as writes to one key.
            case .token: hashes = [0]
            case .lease, .record, .upkeep: break
            }
        }

        private mutating func add(_ key: UnsafeRawBufferPointer) {
            func order(_ other: [UInt8]) -> Int { other.withUnsafeBytes { InternalKey.compareUserKeys(key, $0) } }
            if hashes.isEmpty || order(first) < 0 { first.replaceSubrange(first.indices, with: key) }
            if hashes.isEmpty || order(last) > 0 { last.replaceSubrange(last.indices, with: key) }
            hashes.append(Hash64.hash(key))
        }

        /// Whether one of its ranges may include a key of `other`.
        func hasRange(meeting other: Footprint) -> Bool {
            ranges.contains { other.mayChangeKey(in: $0) }
        }

        private func mayChangeKey(in range: KeyRange) -> Bool {
            // An empty end means that the range has no upper bound.
            func isBeforeEnd(_ key: [UInt8], of range: KeyRange) -> Bool {
                range.end.isEmpty || key.precedes(range.end)
            }
            // Single keys count as everything from the lowest to the highest of them.
            if !hashes.isEmpty, isBeforeEnd(first, of: range), !last.precedes(range.start) { return true }
            return ranges.contains { own in isBeforeEnd(own.start, of: range) && isBeforeEnd(range.start, of: own) }
        }
    }

    private final class Write {
        let number: UInt64
        let footprint: Footprint
        /// The number of earlier writes that this one waits for directly.
        var blockers = 0
        /// The later writes that this one blocks, in ascending order.
        var blocked: [UInt64] = []
        /// A write that is rejected while it is blocked stays here, because later ones wait for its blockers through
        /// it.
        var isRemoved = false

        init(number: UInt64, footprint: Footprint) {
            self.number = number
            self.footprint = footprint
        }
    }

    private var writes: [UInt64: Write] = [:]
    /// The writes that delete ranges, with each of which a new write is compared.
    private var withRanges: [Write] = []
    /// The last write of each key, by the key's hash.
    private var lastWriters: [UInt64: Write] = [:]

    /// - Parameter number: of a write that has not been removed.
    func isBlocked(_ number: UInt64) -> Bool { writes[number]!.blockers > 0 }

    /// These writes and all that block them, directly or not, in ascending order. If one is blocked, this visits every
    /// write, since writes do not list their blockers.
    func includingBlockers(_ numbers: [UInt64]) -> [UInt64] {
        var found = Set(numbers)
        let isAnyBlocked = numbers.contains(where: isBlocked)
        if isAnyBlocked {
            // A write blocks only later ones, so one pass from the newest to the oldest finds indirect blockers too.
            for number in writes.keys.sorted(by: >) {
                let blocksFoundWrite = !found.isDisjoint(with: writes[number]!.blocked)
                if blocksFoundWrite { found.insert(number) }
            }
        }
        return found.sorted()
    }

    /// Adds a write, whose number must be higher than all earlier ones.
    ///
    /// - Returns: whether the write is blocked.
    mutating func add(_ number: UInt64, _ proposal: Proposal) -> Bool {
        let write = Write(number: number, footprint: Footprint(proposal))
        func wait(for earlier: Write) {
            // A write may name one key twice, or share several keys with the same earlier write.
            guard earlier !== write, earlier.blocked.last != number else { return }
            earlier.blocked.append(number)
            write.blockers += 1
        }
        for hash in write.footprint.hashes {
            if let earlier = lastWriters.updateValue(write, forKey: hash) { wait(for: earlier) }
        }
        for earlier in withRanges where earlier.footprint.hasRange(meeting: write.footprint) { wait(for: earlier) }
        if !write.footprint.ranges.isEmpty {
            for earlier in writes.values where write.footprint.hasRange(meeting: earlier.footprint) {
                wait(for: earlier)
            }
            withRanges.append(write)
        }
        writes[number] = write
        return write.blockers > 0
    }

    /// Removes a write that was released or rejected.
    ///
    /// - Returns: the writes that are no longer blocked.
    mutating func remove(_ number: UInt64) -> [UInt64] {
        guard let removed = writes[number] else { return [] }
        removed.isRemoved = true
        // Removed writes that nothing blocks any more. Dropping one may free others that were removed while blocked.
        var gone = removed.blockers == 0 ? [removed] : []
        var unblocked = [UInt64]()
        while let write = gone.popLast() {
            writes[write.number] = nil
            for hash in write.footprint.hashes where lastWriters[hash] === write { lastWriters[hash] = nil }
            if !write.footprint.ranges.isEmpty { withRanges.removeAll { $0 === write } }
            for blocked in write.blocked {
                guard let later = writes[blocked] else { continue }
                later.blockers -= 1
                guard later.blockers == 0 else { continue }
                if later.isRemoved { gone.append(later) } else { unblocked.append(later.number) }
            }
        }
        return unblocked
    }
}
