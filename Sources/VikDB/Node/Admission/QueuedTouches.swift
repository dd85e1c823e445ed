import DequeModule
import VikPlatform
import VikStorage
import VikWire

/// The waiting writes that touch each key, so that expiry does not overtake them (invariant 42). Writes are identified
/// by ascending numbers. The caller must add them in that order, and remove each exactly once.
struct QueuedTouches {
    private var touches: [[UInt8]: Deque<(number: UInt64, tick: NodeInstant)>] = [:]

    mutating func add(_ number: UInt64, _ write: ClientWrite) {
        for key in Self.keys(touchedBy: write) { touches[key, default: []].append((number, write.tick)) }
    }

    mutating func remove(_ number: UInt64, _ write: ClientWrite) {
        for key in Self.keys(touchedBy: write) {
            let position = touches[key]!.partitioningIndex { $0.number >= number }
            touches[key]!.remove(at: position)
            if touches[key]!.isEmpty { touches[key] = nil }
        }
    }

    /// For each key with one of these deadlines, the last write that touches it and arrived at `tick` or earlier.
    func last(for deadlines: [Deadline], arrivedBy tick: NodeInstant) -> [UInt64] {
        guard !touches.isEmpty else { return [] }
        return deadlines.compactMap { deadline in
            guard case .key(let key) = deadline.subject, let queued = touches[key] else { return nil }
            let firstLate = queued.partitioningIndex { $0.tick > tick }
            return queued[..<firstLate].last?.number
        }
    }

    private static func keys(touchedBy write: ClientWrite) -> [[UInt8]] {
        guard write.cost.touchesKeys, case .transaction(let transaction) = write.proposal.outline else { return [] }
        return (transaction.then + transaction.otherwise).filter(\.traits.isTouch).map(\.key)
    }
}
