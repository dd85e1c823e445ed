import Synchronization
import VikPlatform
import VikWire

extension Engine {
    /// The first invariant of history that this engine violates, as a formula; nil if it violates none.
    ///
    /// Tests call this after each job. It reads no table.
    package func violatedHistoryInvariant() -> String? {
        published.withLock { published in
            let metadata = published.state.version.metadata
            let tables = metadata.history
            let policy = historyPolicy(published)
            // A limit may be exceeded only while a job is due that enforces it.
            var isWithinSizeLimit = true
            var hasDroppedForgotten = true
            if let policy, policy.pruning(of: metadata) == nil,
                policy.oldest(from: metadata.oldest, tables) == metadata.oldest
            {
                isWithinSizeLimit = metadata.historyBytes <= policy.options.maxBytes
                hasDroppedForgotten = tables.allSatisfy { stateMachine.forgottenIndex <= $0.first }
            }
            return firstViolated([
                ("until ascends", tables.map(\.until).isAscending),
                ("oldest < until", tables.allSatisfy { metadata.oldest < $0.until }),
                ("first <= until", tables.allSatisfy { $0.first <= $0.until }),
                ("until <= flushed", tables.allSatisfy { $0.until <= metadata.flushed.index }),
                (
                    "sample.until <= until",
                    tables.allSatisfy { table in table.samples.allSatisfy { $0.until <= table.until } }
                ),
                ("settled: bytes <= maxBytes", isWithinSizeLimit),
                ("settled: forgotten <= first", hasDroppedForgotten),
            ])
        }
    }

    /// Like ``violatedHistoryInvariant()``, but also reads every history table. Each value there must be hidden by a
    /// stored version no later than its table's `until`. Otherwise a deleted key could come back in an earlier state.
    package func violatedHistoryInvariantInTables() throws(StorageError) -> String? {
        let version = view().state.version
        let lookup = VersionLookup(version, includesLiveTables: true)
        for (metadata, table) in version.history {
            let cursor = TableCursor(table, .once)
            let first = SearchKey.first()
            try cursor.seek(first.bytes)
            while cursor.isValid {
                if !InternalKey.isDelete(cursor.key) {
                    let hiddenAt: LogIndex = try lookup.nextIndex(after: cursor.key) ?? .max
                    guard hiddenAt <= metadata.until else {
                        return "a value in table \(metadata.table.number) is hidden by until"
                    }
                }
                try cursor.next()
            }
        }
        return violatedHistoryInvariant()
    }
}
