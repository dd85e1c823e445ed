/// A read of the state machine, the counterpart of ``Command``. It never enters the log.
package enum Query: Equatable, Sendable {
    case get(key: [UInt8])
    indirect case range(RangeQuery)
    /// A page of a range scan whose pages all come from the same state.
    indirect case pinned(Pin, RangeQuery)
    /// A hash of the whole state, members included. Reads every key.
    case stateHash
    /// Evaluates a read-only transaction.
    indirect case decide(Transaction, TransactionReads)
    /// The changes made by the entries after this index, up to about `maxBytes` of ``ChangeBatch/bytes``. With a limit
    /// of 0 it only checks that the log has them, and with nil it returns only the node's current index.
    case changes(after: LogIndex?, maxBytes: Int)
    /// A page of a watcher's initial state.
    indirect case listing(ListingQuery)
    /// A lease, with its keys.
    case lease(LeaseID)
    /// A page of leases, starting at this id.
    case leases(from: LeaseID, limit: Int)
    /// A page of tokens, starting at this name.
    indirect case tokens(from: String, limit: Int)
    indirect case history(HistoryQuery)
    /// Like `changes`, but only for the keys in these ranges, and with the ``Change/previous`` of those in `previous`.
    indirect case changesWithPrevious(after: LogIndex, [KeyRange], previous: [KeyRange], maxBytes: Int)
    /// A page of the applied entries after this index. With nil, or an index that the node has not reached, the page is
    /// empty and follows the last one.
    case log(after: LogIndex?)
}

/// The state from which the pages of a range are read.
package enum Pin: Equatable, Sendable {
    /// The current state, which the node keeps for the following pages.
    case new
    /// The state of an earlier page, identified by ``RangePage/pin``.
    case kept(UInt64)
}

/// Asks for a page of the keys in `[start, end)`, in byte order; an empty `end` means no upper bound.
package struct RangeQuery: Equatable, Sendable {
    package enum Content: Sendable {
        case keysAndValues
        case keys
        /// Only the number of keys.
        case count
    }

    package var start: [UInt8]
    package var end: [UInt8]
    /// The maximum number of keys per page.
    package var limit: Int
    /// The approximate limit on a page's keys and values, in bytes. A page of a non-empty range has at least one key.
    package var maxBytes: Int
    /// From the last key to the first.
    package var isDescending: Bool
    package var content: Content
    /// Once a page has `limit` keys, up to this many more are included in its count.
    package var maxCounted = 0
    /// If set, the keys of each subfolder appear as one of ``RangePage/prefixes``, and count as one.
    package var folder: Folder?
    /// For a count: whether to add up the sizes of the keys and values.
    package var measuresSize: Bool = false

    package init(
        start: [UInt8], end: [UInt8], limit: Int, maxBytes: Int, isDescending: Bool = false,
        content: Content = .keysAndValues
    ) {
        self.start = start
        self.end = end
        self.limit = limit
        self.maxBytes = maxBytes
        self.isDescending = isDescending
        self.content = content
    }
}

/// Treats keys as paths: those with `prefix` are in a folder, and those with `separator` after that in its subfolders.
package struct Folder: Equatable, Sendable {
    package static let maxSeparatorBytes = 16

    package let prefix: [UInt8]
    package let separator: [UInt8]

    package init(prefix: [UInt8], separator: [UInt8]) {
        precondition(1...Self.maxSeparatorBytes ~= separator.count, "the gateway bounds a separator")
        self.prefix = prefix
        self.separator = separator
    }

    /// The prefix of the subfolder that a key of this folder is in, ending with the separator; nil if there is none.
    package func subfolder(of key: UnsafeRawBufferPointer) -> [UInt8]? {
        var start = prefix.count
        while start + separator.count <= key.count {
            if key[start] == separator[0], key[start...].starts(with: separator) {
                return Array(key[..<(start + separator.count)])
            }
            start += 1
        }
        return nil
    }
}

extension Query {
    package static func range(start: [UInt8], end: [UInt8], limit: Int, maxBytes: Int) -> Query {
        .range(RangeQuery(start: start, end: end, limit: limit, maxBytes: maxBytes))
    }
}

/// The result of a ``Query``.
package enum QueryResult: Equatable, Sendable {
    /// The value with the index of the entry that wrote it, or nil if there is no such key.
    case value(StoredValue?)
    indirect case page(RangePage)
    /// The same on all nodes at the same index.
    case stateHash(UInt64)
    /// Nil if the log no longer has those entries, or the node has not reached them yet.
    indirect case changes(ChangeBatch?)
    indirect case listing(ListingPage)
    indirect case decided(Decision, [TransactionReadResult])
    /// Nil if there is no such lease.
    indirect case lease(LeaseState?)
    /// With the id at which the next page begins, if there is one.
    case leases([LeaseState], next: LeaseID?)
    indirect case tokens([Token], next: String?)
    indirect case versions(VersionPage)
    /// Nil if the log no longer has those entries.
    indirect case log(EntryRun?)
}

package struct StoredValue: Equatable, Sendable {
    package var bytes: [UInt8]
    /// Index of the entry that wrote it. A touch does not count.
    package var version: LogIndex
    /// The index of the entry that created the key, and the number of writes since then. A plain put resets both.
    package var created: LogIndex
    package var writes: UInt64
    /// When the key expires; nil if it never does.
    package var expiration: Expiration?
    /// See ``KeyMetadata/etcdVersion``.
    package var etcdVersion: UInt64

    /// - Parameters:
    ///   - created: nil for a value that a plain put wrote.
    ///   - etcdVersion: nil if the other fields imply it.
    package init(
        bytes: [UInt8], version: LogIndex, created: LogIndex? = nil, writes: UInt64 = 1, expiration: Expiration? = nil,
        etcdVersion: UInt64? = nil
    ) {
        self.expiration = expiration
        self.bytes = bytes
        self.version = version
        self.created = created ?? version
        self.writes = writes
        self.etcdVersion =
            etcdVersion ?? KeyMetadata.impliedEtcdVersion(created: created ?? version, writes: writes, expiration)
    }

    package var metadata: KeyMetadata {
        KeyMetadata(created: created, writes: writes, expiration: expiration, etcdVersion: etcdVersion)
    }

    /// Returns the value with its expiry relative to `time`, for recipients that do not know the cluster's clock.
    package func relative(to time: ClusterTime) -> StoredValue {
        var value = self
        value.expiration = expiration?.relative(to: time)
        return value
    }
}

package struct RangePage: Equatable, Sendable {
    package struct Item: Equatable, Sendable {
        package var key: [UInt8]
        /// Empty if only keys were asked for.
        package var value: [UInt8]
        package var version: LogIndex
        package var metadata: KeyMetadata

        /// - Parameter metadata: nil for a value that a plain put wrote.
        package init(key: [UInt8], value: [UInt8], version: LogIndex, metadata: KeyMetadata? = nil) {
            self.key = key
            self.value = value
            self.version = version
            self.metadata = metadata ?? KeyMetadata(created: version)
        }

        package init(key: [UInt8], _ stored: StoredValue) {
            self.init(key: key, value: stored.bytes, version: stored.version, metadata: stored.metadata)
        }

        package var storedValue: StoredValue {
            StoredValue(
                bytes: value, version: version, created: metadata.created, writes: metadata.writes,
                expiration: metadata.expiration, etcdVersion: metadata.etcdVersion)
        }
    }

    package var items: [Item]
    /// The subfolders, in the same order as the items; see ``RangeQuery/folder``.
    package var prefixes: [[UInt8]] = []
    /// The number of keys. It is also set if only the count was requested.
    package var count: Int
    /// The bytes of the counted keys and their values, if ``RangeQuery/measuresSize`` is set.
    package var size: Int = 0
    /// The keys' part of that.
    package var keySize: Int = 0
    /// Where the next page starts: the first omitted key or, in descending order, the next page's exclusive upper
    /// bound. Nil if the range is complete.
    package var next: [UInt8]?
    /// Identifies this page's state for use by later pages; nil if the node does not keep it.
    package var pin: UInt64?

    package init(items: [Item], next: [UInt8]?) {
        self.items = items
        count = items.count
        self.next = next
    }
}

/// The result of applying a client's write.
package enum CommandResult: Equatable, Sendable {
    /// All operations of a ``Command`` took effect.
    case applied(operations: Int)
    /// A ``Transaction``'s decision and read results.
    indirect case decided(Decision, [TransactionReadResult])
    /// The result of a ``LeaseCommand``.
    case leased(LeaseOutcome)
    /// The result of a ``TokenCommand``.
    case token(TokenOutcome)
}
