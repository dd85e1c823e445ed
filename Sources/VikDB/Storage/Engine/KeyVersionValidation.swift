import VikWire

/// What makes one version of a key valid on its own. Snapshots, backups and `vikdb check` share these rules, so that
/// the versions in a table that passes the check are also accepted in a snapshot of it.
enum KeyVersionValidation {
    /// Why no engine would have written a version.
    struct Defect: Error {
        let reason: String

        init(_ reason: String) { self.reason = reason }
    }

    /// - Parameters:
    ///   - key: an internal key of at least ``InternalKey/minBytes``.
    ///   - newest: the last entry that can have written it.
    /// - Returns: the kind of cluster record; nil for anything else, and for a tombstone.
    static func validate(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, newest: LogIndex
    ) throws(Defect) -> RecordFormat.Kind? {
        guard let space = KeySpace(rawValue: key[0]) else { throw Defect("a key of the unknown space \(key[0])") }
        guard let kind = VersionKind(rawValue: key[key.count - 1]) else {
            throw Defect("a version of the unknown kind \(key[key.count - 1])")
        }
        let index: LogIndex = InternalKey.index(key)
        guard index >= 1, index <= newest else {
            throw Defect("a key was written by entry \(index), which is not between 1 and \(newest)")
        }
        let ordinal: UInt32 = InternalKey.ordinal(key)
        guard ordinal < WireLimits.maxOperationsPerCommand else {
            throw Defect("a key was written by operation \(ordinal) of its entry")
        }
        switch (space, kind) {
        case (_, .delete):
            guard value.isEmpty || ValueHead.author(ofTombstone: value) != nil else {
                throw Defect("a tombstone with a value")
            }
        case (.user, .put): try validateSizes(key, valueBytes: value.count)
        case (.user, .putWithHead):
            guard let head = ValueHead(of: value), head.created <= index, (head.version ?? 0) < index else {
                throw Defect("the head of a value is damaged")
            }
            try validateSizes(key, valueBytes: ValueHead.value(of: value).count)
        case (.system, .put): return try validateRecord(key, value)
        case (.effects, .put): break
        case (.system, .putWithHead), (.effects, .putWithHead): throw Defect("a record has the head of a user's value")
        }
        return nil
    }

    private static func validateSizes(_ key: UnsafeRawBufferPointer, valueBytes: Int) throws(Defect) {
        let keyBytes: Int = InternalKey.userKey(key).count
        guard 1...WireLimits.maxKeyBytes ~= keyBytes else { throw Defect("a key of \(keyBytes) bytes") }
        guard valueBytes <= WireLimits.maxValueBytes else { throw Defect("a value of \(valueBytes) bytes") }
    }

    private static func validateRecord(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) throws(Defect) -> RecordFormat.Kind {
        let kind: RecordFormat.Kind = RecordFormat.kind(ofRecord: InternalKey.userKey(key), value)
        guard kind != .unknown else { throw Defect("a cluster record has an unknown key") }
        guard kind != .damaged, value.count <= WireLimits.maxValueBytes else {
            throw Defect("a cluster record is damaged")
        }
        return kind
    }
}
