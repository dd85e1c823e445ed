import VikClient
import VikWire

/// Writes the steps of an undo, a sync or a delete, each only if its key is still as the plan found it.
///
/// Callers try a whole plan with ``writeWhole(_:)``, and fall back on ``batches(of:maxKeys:)``.
struct PlanWriter: Sendable {
    /// A step that has no result yet.
    struct Item: Sendable {
        let position: Int
        let step: UndoStep
        /// Whether an earlier run may have written it.
        let isUncertain: Bool
    }

    typealias Batch = ArraySlice<Item>

    /// What became of some items. An item without a result may or may not have been written.
    enum Result: Sendable {
        case written(Batch, version: UInt64)
        case conflict(Batch)
        /// This run has certainly not written them.
        case unwritten(Batch)
    }

    /// One changed key fails its whole transaction, which is then sent again in halves.
    static let keysPerTransaction: Int = 64
    /// A node may be set to accept less. A transaction that it rejects as too large is divided.
    private static let bytesPerTransaction: Int = 512 << 10

    let db: VikClient

    /// Whether a node with default flags accepts this many steps, with this sum of ``UndoStep/entryBytes``, at once.
    static func fits(count: Int, bytes: Int) -> Bool {
        count <= WireLimits.maxOperationsPerCommand && bytes <= WireLimits.maxCommandPayloadBytes
    }

    /// Writes all steps in one transaction, or none.
    ///
    /// - Returns: its version; nil if one of the keys has changed.
    func writeAtomically(_ steps: [UndoStep]) async throws -> UInt64? {
        let result = try await db.transaction(if: steps.map { .version(of: $0.key, .equal, $0.version) }) {
            operations in
            for step in steps {
                if let value = step.value {
                    operations.put(step.key, value)
                } else {
                    operations.delete(step.key)
                }
            }
        }
        return result.succeeded ? result.version : nil
    }

    /// - Returns: the version; nil if nothing was written, and smaller transactions may do better.
    func writeWhole(_ steps: [UndoStep]) async throws -> UInt64? {
        do {
            return try await writeAtomically(steps)
        } catch let error as VikError where error.isSizeRejection && steps.count > 1 {
            return nil
        }
    }

    /// Divides items among transactions, in order. An item that exceeds the size limit by itself gets its own.
    static func batches(of items: [Item], maxKeys: Int = keysPerTransaction) -> [Batch] {
        var batches: [Batch] = []
        var start = 0
        var bytes = 0
        for (position, item) in items.enumerated() {
            let size = item.step.entryBytes
            let keyCount = position - start
            let isFull = keyCount == maxKeys || bytes + size > bytesPerTransaction
            if keyCount > 0, isFull {
                batches.append(items[start..<position])
                start = position
                bytes = 0
            }
            bytes += size
        }
        if !items.isEmpty { batches.append(items[start...]) }
        return batches
    }

    /// Sends all batches at once, and reports each result as it arrives. After an error it still waits for the others,
    /// so that as few outcomes as possible stay unknown.
    func write(_ batches: ArraySlice<Batch>, report: (Result) throws -> Void) async throws {
        try await withThrowingTaskGroup(of: (results: [Result], error: (any Error)?).self) { group in
            for batch in batches { group.addTask { await write(batch) } }
            var firstError: (any Error)?
            for try await (results, error) in group {
                try results.forEach(report)
                if firstError == nil { firstError = error }
            }
            if let firstError { throw firstError }
        }
    }

    /// Writes a batch. If a condition fails or the batch is too large, its halves are tried in turn, until the keys
    /// that cause the failure are alone.
    ///
    /// - Returns: the results so far, and the error that stopped the work, if any.
    private func write(_ whole: Batch) async -> (results: [Result], error: (any Error)?) {
        var results: [Result] = []
        var waiting: [Batch] = [whole]
        while let batch = waiting.popLast() {
            do {
                if let result = try await attempt(batch) {
                    results.append(result)
                } else {
                    // The first half goes on top of the stack, so that keys are written in order.
                    let half = batch.count / 2
                    waiting.append(batch.dropFirst(half))
                    waiting.append(batch.prefix(half))
                }
            } catch {
                // A batch whose outcome is unknown gets no result, and so stays uncertain in the record.
                let isCertainlyUnwritten = (error as? VikError)?.outcome == .notApplied
                if isCertainlyUnwritten { waiting.append(batch) }
                return (results + waiting.map(Result.unwritten), error)
            }
        }
        return (results, nil)
    }

    /// Sends one transaction, which writes all keys of the batch if none of them has changed.
    ///
    /// - Returns: nil if the batch must be divided.
    private func attempt(_ batch: Batch) async throws -> Result? {
        if let version = try await writeWhole(batch.map(\.step)) { return .written(batch, version: version) }
        guard batch.count == 1, let item = batch.first else { return nil }
        // The key has changed, but perhaps only because an earlier run wrote this very step.
        guard item.isUncertain, let version = try await versionIfWritten(item.step) else { return .conflict(batch) }
        return .written(batch, version: version)
    }

    /// Settles a step whose response was lost: it counts as written if its key has its value.
    ///
    /// - Returns: the key's version, or 0 if the step has deleted it; nil if the step was not written.
    func versionIfWritten(_ step: UndoStep) async throws -> UInt64? {
        guard let entry = try await db.get(step.key) else {
            let isDelete = step.value == nil
            return isDelete ? 0 : nil
        }
        // An undo never writes a key that expires, so such a key is someone else's.
        let expires = entry.expiresIn != nil || entry.lease != nil
        guard entry.value == step.value, !expires else { return nil }
        return entry.version
    }
}

extension VikError {
    /// A proxy may have a lower limit than the nodes.
    var isSizeRejection: Bool { code == .tooLarge || (foreignStatus == 413 && outcome == .notApplied) }

    /// Whether a single key or value is too large, so that a smaller request would not help.
    var isAboutOneKey: Bool { limit == "-max-key-bytes" || limit == "-max-value-bytes" }
}
