import VikWire

/// etcd's `key` and `range_end`: one key, the keys in `[key, range_end)`, or all keys from `key` on.
struct EtcdKeys {
    var key: [UInt8] = []
    private var end: [UInt8] = []

    /// A client may append a zero byte to the longest key.
    private static let endLimit = GatewayLimits.Limit(WireLimits.maxKeyBytes + 1, GatewayLimits.readKey.flag)

    /// Reads one of the two fields, and skips any other.
    mutating func read(_ name: String, _ reader: inout ProtoJSONReader) throws(HTTPFailure) {
        switch name {
        case "key": key = try reader.bytes(name, GatewayLimits.readKey)
        case "range_end": end = try reader.bytes(name, Self.endLimit)
        default: try reader.skip()
        }
    }

    var isSingle: Bool { end.isEmpty }

    /// A read of these keys in a transaction.
    func read(at place: Int, isKeysOnly: Bool = false) -> TransactionReads.Read {
        isSingle ? .init(key: key, place: place) : .init(range, isKeysOnly: isKeysOnly, place: place)
    }

    /// The same keys, with bounds no longer than a key may be. It is empty if its end does not follow its start.
    var range: KeyRange {
        // etcd writes "no upper bound" as one zero byte, and a `KeyRange` as an empty end.
        if end == [0] { return KeyRange(start: key, end: []) }
        let end = isSingle ? key + [0] : end
        guard end.count > WireLimits.maxKeyBytes else { return KeyRange(start: key, end: end) }
        // No key is longer, so none lies between such a bound and the end of its prefix.
        return KeyRange(start: key, end: KeyRange(prefix: Array(end.dropLast())).end)
    }
}

/// etcd's `RangeRequest`.
struct EtcdRangeRequest {
    /// The cases of both enums are in the order of etcd's numbers.
    private enum SortTarget: String, CaseIterable {
        case key = "KEY"
        case version = "VERSION"
        case create = "CREATE"
        case mod = "MOD"
        case value = "VALUE"
    }

    private enum SortOrder: String, CaseIterable {
        case unspecified = "NONE"
        case ascend = "ASCEND"
        case descend = "DESCEND"
    }

    /// A filter on a revision. A bound of 0 is not set.
    private struct RevisionBounds {
        var min: Int64 = 0
        var max: Int64 = 0

        var isSet: Bool { min != 0 || max != 0 }

        func contains(_ index: LogIndex) -> Bool {
            let revision = Int64(index.rawValue)
            return revision >= min && (max == 0 || revision <= max)
        }
    }

    private(set) var keys = EtcdKeys()
    /// The most keys to return.
    private(set) var limit = Int.max
    private var revision: Int64 = 0
    private(set) var isDescending = false
    private var sortTarget = SortTarget.key
    private(set) var isSerializable = false
    private(set) var isKeysOnly = false
    private(set) var isCountOnly = false
    private var modified = RevisionBounds()
    private var created = RevisionBounds()

    init(from reader: inout ProtoJSONReader) throws(HTTPFailure) {
        try reader.object { name, reader throws(HTTPFailure) in
            switch name {
            case "limit":
                let number = try reader.integer(name)
                limit = number > 0 ? Int(number) : .max
            case "revision": revision = try reader.integer(name)
            case "sort_order": isDescending = try reader.enumeration(name, of: SortOrder.self) == .descend
            case "sort_target": sortTarget = try reader.enumeration(name, of: SortTarget.self)
            case "serializable": isSerializable = try reader.boolean()
            case "keys_only": isKeysOnly = try reader.boolean()
            case "count_only": isCountOnly = try reader.boolean()
            case "min_mod_revision": modified.min = try reader.integer(name)
            case "max_mod_revision": modified.max = try reader.integer(name)
            case "min_create_revision": created.min = try reader.integer(name)
            case "max_create_revision": created.max = try reader.integer(name)
            default: try keys.read(name, &reader)
            }
        }
        guard !keys.key.isEmpty else { throw .etcdKeyMissing }
    }

    var hasRevision: Bool { revision > 0 }
    var index: LogIndex? { hasRevision ? LogIndex(rawValue: UInt64(revision)) : nil }

    /// Whether the result can be chosen only after all keys of the range have been read.
    var needsAllKeys: Bool { !isCountOnly && (sortTarget != .key || modified.isSet || created.isSet) }
    var needsValues: Bool { !isCountOnly && (!isKeysOnly || sortTarget == .value) }

    /// - Throws: etcd's error if the request asks for another revision than the one that was read.
    func check(readAt index: LogIndex) throws(HTTPFailure) {
        guard let wanted = self.index, wanted != index else { return }
        throw wanted < index ? .etcdCompacted : .etcdFutureRevision
    }

    /// Filters, sorts and limits all items of the range, which must be in ascending order.
    ///
    /// - Returns: the items, and whether the limit has left some out.
    func select(from all: [RangePage.Item], _ level: Level) -> (items: [RangePage.Item], hasMore: Bool) {
        guard !isCountOnly else { return ([], false) }
        let items = all.filter { modified.contains($0.version) && created.contains($0.metadata.created) }
            .sorted { isDescending ? precedes($1, $0, level) : precedes($0, $1, level) }
        var selected = Array(items.prefix(limit))
        if isKeysOnly { for position in selected.indices { selected[position].value = [] } }
        return (selected, items.count > limit)
    }

    private func precedes(_ left: RangePage.Item, _ right: RangePage.Item, _ level: Level) -> Bool {
        switch sortTarget {
        case .key: left.key.precedes(right.key)
        case .version: left.metadata.etcdVersion(at: level) < right.metadata.etcdVersion(at: level)
        case .create: left.metadata.created < right.metadata.created
        case .mod: left.version < right.version
        case .value: left.value.precedes(right.value)
        }
    }
}
