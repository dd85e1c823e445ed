import VikPlatform
import VikWire

extension EngineView {
    /// The stored ``TransactionEffects`` of an entry, or at least their first `valueBytes` bytes.
    func effects(of entry: LogIndex, valueBytes: Int = .max) throws(StorageError) -> StoredValue? {
        let key = withUnsafeBytes(of: entry.rawValue.bigEndian) { Array($0) }
        return try state.find(SearchKey(.effects, key, bound: index, valueBytes: valueBytes))
    }

    /// Whether a full disk has cost the record of an entry's effects.
    package func hasTrimmedEffects(of entry: LogIndex) throws(StorageError) -> Bool {
        try effects(of: entry, valueBytes: TransactionEffects.trimmed.count + 1)?.bytes == TransactionEffects.trimmed
    }
}
