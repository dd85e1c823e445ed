import VikPlatform

extension StorageError {
    /// A record passed its table's checksum but does not decode. The node stops, because guessing could make replicas
    /// diverge.
    package static func damagedRecord(_ subject: String) -> StorageError {
        .incompatible(path: "-sstable-dir", reason: "the record of \(subject) cannot be read; run vikdb check")
    }
}
