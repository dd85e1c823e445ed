import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// Reads key changes from the log for watchers.
extension NodeLanes {
    /// The changes made by the applied entries after `index`. May block.
    ///
    /// - Parameter maxBytes: limits the entries read and, separately, the changes that they expand to, since a small
    ///   entry can delete a thousand keys. Either may be exceeded by one entry. With 0, no entry is read.
    /// - Returns: nil if the node no longer has the next entry or its effects, or has not reached `index`. Changes
    ///   that were forgotten count as missing only if `maxBytes` is 0, which is how a watch begins. A watch that is
    ///   under way must skip them.
    func changes(after index: LogIndex, maxBytes: Int, in view: EngineView) throws(StorageError) -> ChangeBatch? {
        guard index <= view.index else { return nil }
        var batch = ChangeBatch(through: index)
        guard index < view.index else { return batch }
        if maxBytes > 0 {
            guard let read = try readChanges(after: index, maxBytes: maxBytes, in: view) else { return nil }
            batch = read
        } else if index < engine.stateMachine.cutoffs.forgotten {
            return nil
        } else if try view.hasTrimmedEffects(of: index + 1) {
            return nil
        }
        // A transaction's effects are discarded with its entry, which may have happened in the meantime. Also, a
        // snapshot installation may have replaced the tables but not yet the log, whose tail was never committed.
        let firstReliable = max(log.base.index, engine.installedIndex)
        return index >= firstReliable ? batch : nil
    }

    /// Reads entries after `index`, and expands them into changes.
    ///
    /// - Returns: nil if the first entry or its effects are gone. If a later one is, the batch ends before it.
    private func readChanges(after index: LogIndex, maxBytes: Int, in view: EngineView) throws(StorageError)
        -> ChangeBatch?
    {
        let maxEntries: Int = maxBytes / Change.overhead + 1
        let last = min(view.index, index + maxEntries)
        let entries = Self.compacted(try log.read(from: index + 1, through: last, maxBytes: maxBytes))
        var batch = ChangeBatch(through: index)
        var expandedBytes = 0
        for entry in entries {
            guard expandedBytes < maxBytes, let changes = try engine.stateMachine.changes(of: entry, view) else {
                break
            }
            if !changes.isEmpty { batch.entries.append(ChangeBatch.Entry(index: entry.index, changes: changes)) }
            expandedBytes += changes.reduce(0) { $0 + $1.bytes }
            batch.through = entry.index
        }
        guard batch.through > index else { return nil }
        // The changes are slices of the entries, so the batch keeps those in memory.
        let entryBytes: Int = entries.reduce(0) { $0 + $1.bytes.readableBytes }
        batch.bytes = max(expandedBytes, entryBytes)
        return batch
    }

    /// The same entries, in a buffer of their own if they fill little of the one into which the log was read.
    private static func compacted(_ entries: [Entry]) -> [Entry] {
        let byteCount: Int = entries.reduce(0) { $0 + $1.bytes.readableBytes }
        guard let first = entries.first, 2 * byteCount < first.bytes.storageCapacity else { return entries }
        var buffer = ByteBufferAllocator().buffer(capacity: byteCount)
        for entry in entries { buffer.writeImmutableBuffer(entry.bytes) }
        // These bytes have just been decoded, so that cannot fail.
        return entries.map { _ in try! Entry(from: &buffer) }
    }

    /// The previous values of one entry are held in memory together.
    private static let maxPreviousBytes = WireLimits.maxCommandPayloadBytes
    /// What a lookup counts towards the size of a batch.
    private static let bytesPerLookup = 1_024

    /// Like ``changes(after:maxBytes:in:)``, but only for some keys, and with the previous versions of some.
    ///
    /// - Returns: nil also if those of the first entry are not available, or too large.
    func changes(after index: LogIndex, in ranges: [KeyRange], withPreviousIn previous: [KeyRange], maxBytes: Int)
        throws(StorageError)
        -> ChangeBatch?
    {
        guard var batch = try changes(after: index, maxBytes: maxBytes, in: engine.view()) else { return nil }
        let view = engine.view()
        let entries = exchange(&batch.entries, with: [])
        var work = 0
        for var entry in entries {
            entry.changes.removeAll { change in
                let key = Array(change.key.readableBytesView)
                return !ranges.contains { $0.contains(key) }
            }
            guard !entry.changes.isEmpty else { continue }
            let isWithinLimit = work == 0 || work < maxBytes
            guard isWithinLimit, let bytes = try addPrevious(to: &entry, in: previous, view) else {
                batch.through = entry.index - 1
                break
            }
            batch.entries.append(entry)
            batch.bytes += bytes
            work += bytes + entry.changes.count * Self.bytesPerLookup
        }
        let failedAtFirstEntry = !entries.isEmpty && batch.through <= index
        return failedAtFirstEntry ? nil : batch
    }

    /// Adds the previous versions to those of the changes of `entry` whose keys are in `ranges`.
    ///
    /// - Returns: the size of their values; nil if they are not available, or too large.
    private func addPrevious(to entry: inout ChangeBatch.Entry, in ranges: [KeyRange], _ view: EngineView)
        throws(StorageError) -> Int?
    {
        var bytes = 0
        for position in entry.changes.indices {
            let key = Array(entry.changes[position].key.readableBytesView)
            guard ranges.contains(where: { $0.contains(key) }) else { continue }
            let query = HistoryQuery(.get(key: key), at: .index(entry.index - 1))
            guard case .found(.value(let value), _) = try engine.execute(query, in: view) else { return nil }
            entry.changes[position].previous = value.map(Change.Previous.init)
            bytes += value?.bytes.count ?? 0
            guard bytes <= Self.maxPreviousBytes else { return nil }
        }
        return bytes
    }
}
