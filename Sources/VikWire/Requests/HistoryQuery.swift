/// A moment in a cluster's past.
package enum HistoryPoint: Equatable, Sendable {
    /// The state after this entry.
    case index(LogIndex)
    /// The state at the start of this second.
    case time(UnixTime)
    /// A moment after the start of this second. Writes are dated only to the second, so it stands for a state only if
    /// the keys concerned did not change in that second.
    case withinSecond(UnixTime)

    /// Parses an RFC 3339 time, or `@` and the seconds since 1970, as `date -d` does.
    package init?(time text: some Collection<UInt8>) {
        guard let second = UnixTime(text: text) else { return nil }
        let fraction = text.drop { $0 != UInt8(ascii: ".") }.dropFirst().prefix(while: UnixTime.isDigit)
        self = fraction.allSatisfy { $0 == UInt8(ascii: "0") } ? .time(second) : .withinSecond(second)
    }

    /// Nil for an index.
    package var second: UnixTime? {
        switch self {
        case .index: nil
        case .time(let second), .withinSecond(let second): second
        }
    }
}

/// How far back a node's history reaches.
package struct HistoryExtent: Equatable, Sendable {
    /// The first index that can be read.
    package var oldest: LogIndex
    /// The first time that can be read; nil if no entry has a time.
    package var time: UnixTime?

    package init(oldest: LogIndex, time: UnixTime? = nil) {
        self.oldest = oldest
        self.time = time
    }
}

/// A read of earlier states.
package struct HistoryQuery: Equatable, Sendable {
    package enum Subject: Equatable, Sendable {
        case get(key: [UInt8])
        case range(RangeQuery)
        case versions(VersionQuery)
    }

    package enum Origin: Equatable, Sendable {
        /// A request for history, which needs the right to that.
        case history
        /// A later page of a scan, which needs only the right to read.
        case scan
        /// A request of etcd's clients, which needs only the right to read, and cannot see what they have compacted.
        case etcd
    }

    package var subject: Subject
    /// The newest state to read. Nil stands for the current one, and for etcd's clients so does a later index.
    package var point: HistoryPoint?
    package var origin: Origin
    /// Earlier states count as gone, because its token lacks the right to history.
    package var oldest: LogIndex = 0
    /// For a range whose pages the gateway collects in memory. Pins are few, so holding one limits such scans.
    package var pin: Pin?

    package init(_ subject: Subject, at point: HistoryPoint?, origin: Origin = .history) {
        self.subject = subject
        self.point = point
        self.origin = origin
    }

    package var isPaged: Bool { if case .get = subject { false } else { true } }

    package var keys: KeyRange {
        switch subject {
        case .get(let key): KeyRange(start: key, end: key + [0])
        case .range(let range): KeyRange(start: range.start, end: range.end)
        case .versions(let versions): versions.keys
        }
    }
}

/// Asks for a page of the changes to some keys, by key and newest first.
package struct VersionQuery: Equatable, Sendable {
    package enum Selection: Equatable, Sendable {
        case all
        /// The last change of each key that is deleted.
        case deleted
        /// The last change of each key that differs from its state at ``VersionQuery/since``, with that state.
        case differences
    }

    package var keys: KeyRange
    /// Set if the page continues within the first key, at this version.
    package var from: LogIndex?
    /// Only later changes count. Nil also includes the versions of the oldest state.
    package var since: HistoryPoint?
    /// Whether ``since`` and the query's point stand for two times in that order, even if they are indexes by now.
    package var isPeriod: Bool = false
    /// The query fails unless the node's history reaches back to this state.
    package var oldest: LogIndex?
    package var selection = Selection.all
    package var isKeysOnly = false
    /// Whether it also counts as a change that a key starts or ceases to be permanent.
    package var includesLifetimes: Bool = false
    package var limit: Int
    /// The approximate limit on a page's keys and values.
    package var maxBytes: Int

    package init(_ keys: KeyRange, limit: Int, maxBytes: Int) {
        self.keys = keys
        self.limit = limit
        self.maxBytes = maxBytes
    }
}

/// A put or delete of a key.
package struct KeyVersion: Equatable, Sendable {
    package var version: LogIndex
    /// Nil for a delete, and empty if only keys were asked for.
    package var value: [UInt8]?
    package var expiration: Expiration?
    /// The index of a touch, which keeps the version. If it is set, the author and time are those of the touch.
    package var touched: LogIndex?
    package var author: TokenID?
    /// Nil if the cluster does not know them.
    package var authorName: String?
    package var time: UnixTime?

    package init(version: LogIndex, value: [UInt8]?, expiration: Expiration? = nil, author: TokenID? = nil) {
        self.version = version
        self.value = value
        self.expiration = expiration
        self.author = author
    }
}

package struct VersionPage: Equatable, Sendable {
    package struct Item: Equatable, Sendable {
        package var key: [UInt8]
        package var change: KeyVersion
        /// For a difference, the earlier version; nil if the key did not exist.
        package var before: KeyVersion?

        package init(key: [UInt8], _ change: KeyVersion, before: KeyVersion? = nil) {
            self.key = key
            self.change = change
            self.before = before
        }
    }

    package struct Position: Equatable, Sendable {
        package var key: [UInt8]
        package var from: LogIndex?

        package init(key: [UInt8], from: LogIndex? = nil) {
            self.key = key
            self.from = from
        }
    }

    package var items: [Item] = []
    /// Nil if there are no more. A page may be empty although there are.
    package var next: Position?
    /// The index that ``VersionQuery/since`` stands for.
    package var since: LogIndex?
    package var extent: HistoryExtent

    package init(_ extent: HistoryExtent, since: LogIndex?) {
        self.extent = extent
        self.since = since
    }
}
