import VikWire

/// What tables and snapshots need to know about cluster records and effects, which are otherwise just bytes to them.
enum RecordFormat {
    /// What a snapshot's reader learns about a record of ``KeySpace/system``.
    enum Kind {
        case configuration
        case token
        case other
        /// This build knows no record with its key.
        case unknown
        /// Its value does not decode.
        case damaged
    }

    /// How many bytes longer than a user key a record's key can be.
    static var maxKeyOverhead: Int { ClusterRecord.maxOverhead }

    static var configurationKey: [UInt8] { ClusterRecord.configuration.key }

    /// - Parameter key: without the space and the trailer of an internal key.
    static func kind(ofRecord key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Kind {
        guard let record = ClusterRecord(key: key) else { return .unknown }
        guard record.mayHold(value) else { return .damaged }
        if case .token = record { return .token }
        return record == .configuration ? .configuration : .other
    }

    static func effectsHaveEtcdVersions(_ stored: UnsafeRawBufferPointer) -> Bool {
        stored.first == TransactionEffects.layoutWithEtcdVersions
    }

    static func needsSlots(ofRecord key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool {
        ClusterRecord.needsSlots(key: key, value)
    }

    /// What a flush or a merge writes in place of this internal key's value on a full disk; nil if it keeps the value.
    static func trimmedValue(ofKey key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> [UInt8]? {
        let isLarge = key[0] == KeySpace.effects.rawValue && value.count >= TransactionEffects.largeBytes
        return isLarge ? TransactionEffects.trimmed : nil
    }
}
