import NIOCore
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// Watchers: every node must report the changes after any index, in order, or report that it does not have them.
extension Simulation {
    func issueWatch(client: Int, at node: SimulatedNode) {
        var start: LogIndex = 0
        judging(node) {
            let committed = oracle.committedIndex
            start = .random(in: committed.rewound(by: 60)...committed + 2, using: &random)
        }
        issue(.changes(after: start, chance(50) ? .linearizable : .stale), client: client, at: node)
    }

    /// - Parameter index: the node's applied index when it responded.
    func areChanges(_ batch: ChangeBatch?, after start: LogIndex, at index: LogIndex) -> Bool {
        guard let batch, (start...index).contains(batch.through), batch.through > start || index == start else {
            return false
        }
        var entries: [ChangeBatch.Entry] = []
        for place in start..<batch.through {
            guard let entry = oracle.committedEntry(at: place + 1) else { return false }
            let changes = changes(of: entry)
            if !changes.isEmpty { entries.append(ChangeBatch.Entry(index: entry.index, changes: changes)) }
        }
        coverage[.changesRead] += entries.count
        return batch.entries == entries
    }

    /// A node may not have reached the start index yet, or may no longer have the entries.
    func mayLackChanges(_ request: SimulatedRequest, at index: LogIndex) -> Bool {
        guard case .changes(let start, _) = request.kind, let process = request.node.process else { return false }
        coverage[.changesGone] += 1
        return index < start || process.number != request.process || process.log.base.index > start
    }

    func changes(of entry: Entry) -> [Change] {
        if let ends = oracle.model.ends[entry.index] {
            return ends.map { Change(key: .init(bytes: $0.key), value: nil, cause: $0.cause) }
        }
        guard entry.kind == .transaction else {
            return entry.kind == .command ? (try? Command.changes(in: entry.payload, at: entry.index)) ?? [] : []
        }
        guard let decision = oracle.model.decisions[entry.index], [.then, .otherwise].contains(decision.outcome),
            decision.firstRun == 0
        else { return [] }
        if decision.outcome == .otherwise || !decision.deletions.isEmpty { coverage[.changesOfTransactions] += 1 }
        return oracle.model.changes[entry.index] ?? []
    }
}
