import VikClient

/// Writes earlier values back, each only if its key is still as the plan found it.
struct UndoWriter: Sendable {
    typealias Batch = ArraySlice<UndoStep>

    /// Each key takes a condition and an operation, of which a node allows 128 by default.
    private static let keysPerTransaction: Int = 64
    private static let bytesPerTransaction: Int = 512 << 10
    private static let concurrency: Int = 8

    let db: VikClient

    /// Divides keys among transactions.
    static func batches(of steps: [UndoStep]) -> [Batch] {
        var (batches, start, bytes): ([Batch], Int, Int) = ([], 0, 0)
        for (position, step) in steps.enumerated() {
            let size = 2 * step.key.data.count + (step.value?.data.count ?? 0)
            if position > start, position - start == keysPerTransaction || bytes + size > bytesPerTransaction {
                batches.append(steps[start..<position])
                (start, bytes) = (position, 0)
            }
            bytes += size
        }
        return steps.isEmpty ? [] : batches + [steps[start...]]
    }

    /// - Returns: the keys that have changed in the meantime, which are left alone.
    func write(_ batches: [Batch]) async throws -> Set<VikBytes> {
        try await withThrowingTaskGroup(of: [VikBytes].self) { group in
            var conflicts: Set<VikBytes> = []
            for (position, batch) in batches.enumerated() {
                if position >= Self.concurrency { conflicts.formUnion(try await group.next() ?? []) }
                group.addTask { try await write(batch) }
            }
            for try await keys in group { conflicts.formUnion(keys) }
            return conflicts
        }
    }

    /// Halves a batch that fails, until the keys that cause it are alone.
    private func write(_ batch: Batch) async throws -> [VikBytes] {
        let conditions: [VikClient.Condition] = batch.map {
            .version(of: $0.key, .equal, $0.version)
        }
        do {
            let result = try await db.transaction(if: conditions) { operations in
                for step in batch {
                    if let value = step.value {
                        operations.put(step.key, value)
                    } else {
                        operations.delete(step.key)
                    }
                }
            }
            if result.succeeded { return [] }
            if batch.count == 1 { return batch.map(\.key) }
        } catch let error as VikError where error.code == .tooLarge && batch.count > 1 {}
        return try await write(batch.prefix(batch.count / 2)) + write(batch.dropFirst(batch.count / 2))
    }
}
