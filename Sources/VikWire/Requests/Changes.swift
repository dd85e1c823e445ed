import NIOCore

/// What is known of a key besides its value and version.
package struct KeyMetadata: Equatable, Sendable {
    /// The index of the entry that created the key, and the number of writes since then. A plain put resets both.
    package var created: LogIndex
    package var writes: UInt64
    /// When the key expires; nil if it never does.
    package var expiration: Expiration?
    /// The `version` that etcd's clients see from ``Level/safeDefaults`` on. They rely on every put to change it, which
    /// `writes` does not guarantee. A plain put reads nothing, so it sets this number to its own index. Any other put
    /// adds at most one per entry, so the number never gets ahead of the index.
    package var etcdVersion: UInt64

    /// - Parameter etcdVersion: nil if the other fields imply it.
    package init(created: LogIndex, writes: UInt64 = 1, expiration: Expiration? = nil, etcdVersion: UInt64? = nil) {
        self.created = created
        self.writes = writes
        self.expiration = expiration
        self.etcdVersion = etcdVersion ?? Self.impliedEtcdVersion(created: created, writes: writes, expiration)
    }

    /// The ``etcdVersion`` of a key that stores none. A permanent key with one write counts as written by a plain put.
    static func impliedEtcdVersion(created: LogIndex, writes: UInt64, _ expiration: Expiration?) -> UInt64 {
        writes == 1 && expiration == nil ? created.rawValue : writes
    }

    /// The ``etcdVersion``, unless the other fields imply it. Only such a number is stored or sent.
    package var explicitEtcdVersion: UInt64? {
        etcdVersion == Self.impliedEtcdVersion(created: created, writes: writes, expiration) ? nil : etcdVersion
    }
}

/// A change that a log entry made to a key. The key and value share the entry's storage.
package struct Change: Equatable, Sendable {
    package var key: ByteBuffer
    /// Nil for a delete, whether or not the key existed.
    package var value: ByteBuffer?
    /// Why it was deleted.
    package var cause: Cause
    /// Nil for a delete, and for a transaction's put below ``Level/counters``, where it was not recorded.
    package var metadata: KeyMetadata?
    /// The key before the entry, if it existed and the reader has asked for it.
    package var previous: Previous?

    /// A class, so that changes without one stay small.
    package final class Previous: Equatable, Sendable {
        package let stored: StoredValue

        package init(_ stored: StoredValue) { self.stored = stored }

        package static func == (left: Previous, right: Previous) -> Bool { left.stored == right.stored }
    }

    package enum Cause: String, Sendable {
        /// A client deleted it.
        case delete
        /// Its TTL expired.
        case expired
        /// Its lease ended.
        case lease
    }

    /// Roughly the memory that the change takes.
    package var bytes: Int { Self.overhead + key.readableBytes + (value?.readableBytes ?? 0) }
    package static let overhead = 128

    package init(key: ByteBuffer, value: ByteBuffer?, cause: Cause = .delete, metadata: KeyMetadata? = nil) {
        self.metadata = metadata
        self.key = key
        self.value = value
        self.cause = cause
    }
}

/// The changes made by consecutive log entries.
package struct ChangeBatch: Equatable, Sendable {
    package struct Entry: Equatable, Sendable {
        package var index: LogIndex
        package var changes: [Change]

        package init(index: LogIndex, changes: [Change]) {
            self.index = index
            self.changes = changes
        }
    }

    /// Only the entries that made changes.
    package var entries: [Entry]
    /// The index of the last entry examined.
    package var through: LogIndex
    /// Roughly the memory that the batch retains: the log entries that were read, or the changes that they expand to.
    package var bytes = 0

    package init(_ entries: [Entry] = [], through: LogIndex) {
        self.entries = entries
        self.through = through
    }
}

extension Command {
    /// The operations of a command, in order.
    ///
    /// - Parameter index: the index of its entry.
    package static func changes(in payload: ByteBuffer, at index: LogIndex) throws(WireError) -> [Change] {
        var changes: [Change] = []
        var offset = payload.readerIndex + headerBytes
        try forEachOperation(in: payload) { _, key, value in
            offset += operationHeaderBytes
            changes.append(
                Change(
                    key: payload.getSlice(at: offset, length: key.count)!,
                    value: value.map { payload.getSlice(at: offset + key.count, length: $0.count)! },
                    metadata: value == nil ? nil : KeyMetadata(created: index)))
            offset += key.count + (value?.count ?? 0)
        }
        return changes
    }
}
