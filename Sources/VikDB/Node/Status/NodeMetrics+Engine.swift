import VikService
import VikStorage

extension NodeMetrics {
    /// Copies the engine's statistics.
    mutating func note(_ engine: EngineStatistics) {
        tables = engine.levels.map(\.tables)
        tableBytes = engine.levels.map(\.bytes)
        tableEntries = engine.levels.map(\.entries)
        tableTombstones = engine.levels.map(\.tombstones)
        historyTables = engine.historyTables
        historyBytes = engine.historyBytes
        isSweeping = engine.isSweeping
        sealedMemtables = engine.sealedMemtables
        blockCache = engine.blockCache
        openTables = engine.openTables
        work = engine.counters
        idempotencyKeys = engine.idempotencyKeys
        idempotencyKeyAge = engine.idempotencyKeyAge
        idempotencySlots = engine.idempotencySlots
    }
}
