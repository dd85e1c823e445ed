import VikWire

/// The metadata that a transaction records for a key. It is stored in front of the value, in versions of the kind
/// ``VersionKind/putWithHead``.
///
///     offset size
///     0      1    length N of the fields
///     1      N    fields: tag (1), number (8)
///
/// Tags: 1 = index of the entry that created the key, 2 = number of writes since then, 3 = expiry time in milliseconds
/// on the cluster's clock, 4 = the etcd id of the key's lease, 5 = the version, if a touch has kept that of
/// an earlier entry, 6 = the author's token, 7 = the key's explicit etcd version. A plain put does not read the
/// previous version, so the key counts as newly created and never expires; it has a head only to name its author. A
/// tombstone has its author's token as its value.
package struct ValueHead: Equatable {
    private enum Tag: UInt8 {
        case created = 1
        case writes = 2
        case deadline = 3
        case lease = 4
        case version = 5
        /// Always the last field.
        case author = 6
        /// Always the third field.
        case etcdVersion = 7
    }

    private static let fieldBytes = 9
    private static let thirdField: Int = 1 + 2 * fieldBytes
    /// The maximum size of a head.
    static let maxBytes = 1 + Int(UInt8.max)
    /// Where a key's count of writes stops. No real key gets there.
    static let maxWrites: UInt64 = 1 << 62

    package var created: LogIndex
    package var writes: UInt64
    package var expiration: Expiration?
    /// Nil if the version is the index of the entry that wrote this head.
    package var version: LogIndex?
    package var author: TokenID?
    /// See ``/VikWire/KeyMetadata/explicitEtcdVersion``.
    package var etcdVersion: UInt64?

    init(
        created: LogIndex, writes: UInt64, expiration: Expiration? = nil, version: LogIndex? = nil,
        author: TokenID? = nil, etcdVersion: UInt64? = nil
    ) {
        self.etcdVersion = etcdVersion
        self.author = author
        self.version = version
        self.created = created
        self.writes = writes
        self.expiration = expiration
    }

    /// Parses the head of a stored value. Returns nil if it is damaged or has fields that this build does not know.
    package init?(of stored: UnsafeRawBufferPointer) {
        guard let length = stored.first.map(Int.init), length % Self.fieldBytes == 0, length < stored.count else {
            return nil
        }
        var created: LogIndex?
        var writes: UInt64?
        var expiration: Expiration?
        var version: LogIndex?
        var author: TokenID?
        var etcdVersion: UInt64?
        for field in stride(from: 1, to: 1 + length, by: Self.fieldBytes) {
            let number = stored.loadUnaligned(fromByteOffset: field + 1, as: UInt64.self).bigEndian
            switch Tag(rawValue: stored[field]) {
            case .created where 1...WireLimits.maxIndex.rawValue ~= number: created = LogIndex(rawValue: number)
            case .writes where 1...Self.maxWrites ~= number: writes = number
            case .deadline where expiration == nil && number <= 2 * WireLimits.maxTime:
                expiration = .at(ClusterTime(rawValue: number))
            case .lease where expiration == nil && number != 0: expiration = .withLease(number)
            case .version where 1...WireLimits.maxIndex ~= LogIndex(rawValue: number):
                version = LogIndex(rawValue: number)
            case .author where field + Self.fieldBytes > length && TokenID(rawValue: number).isValid:
                author = TokenID(rawValue: number)
            case .etcdVersion where field == Self.thirdField && 1...Self.maxWrites ~= number: etcdVersion = number
            case .created, .writes, .deadline, .lease, .version, .author, .etcdVersion, nil: return nil
            }
        }
        guard let created, let writes else { return nil }
        self.init(
            created: created, writes: writes, expiration: expiration, version: version, author: author,
            etcdVersion: etcdVersion)
    }

    var metadata: KeyMetadata {
        KeyMetadata(created: created, writes: writes, expiration: expiration, etcdVersion: etcdVersion)
    }

    static func tombstone(by author: TokenID) -> [UInt8] { [UInt8](bigEndian: author.rawValue) }

    package static func author(ofTombstone value: UnsafeRawBufferPointer) -> TokenID? {
        value.count == Entry.authorBytes ? TokenID(rawValue: value.loadUnaligned(as: UInt64.self).bigEndian) : nil
    }

    @inline(__always)
    static func hasEtcdVersion(_ stored: UnsafeRawBufferPointer) -> Bool {
        // A merge copies a damaged head as it is.
        guard let length = stored.first.map(Int.init), length < stored.count else { return false }
        return length > thirdField && stored[thirdField] == Tag.etcdVersion.rawValue
    }

    /// The bytes after the head of a stored value; none if the head is cut off.
    @inline(__always)
    package static func value(of stored: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: stored.dropFirst(1 + Int(stored.first ?? 0)))
    }

    /// Returns `value` prefixed with this head.
    func with(_ value: [UInt8]) -> [UInt8] {
        var fields = [(Tag.created, created.rawValue), (Tag.writes, writes)]
        if let etcdVersion { fields.append((.etcdVersion, etcdVersion)) }
        switch expiration {
        case .at(let time): fields.append((.deadline, time.rawValue))
        case .withLease(let lease): fields.append((.lease, lease))
        case .after: preconditionFailure("stored expiry times are absolute")
        case nil: break
        }
        if let version { fields.append((.version, version.rawValue)) }
        if let author { fields.append((.author, author.rawValue)) }
        var stored: [UInt8] = [UInt8(fields.count * Self.fieldBytes)]
        stored.reserveCapacity(1 + fields.count * Self.fieldBytes + value.count)
        for (tag, number) in fields {
            stored.append(tag.rawValue)
            withUnsafeBytes(of: number.bigEndian) { stored.append(contentsOf: $0) }
        }
        stored.append(contentsOf: value)
        return stored
    }
}

extension KeyVersion {
    /// One version of a key, with a copy of the first `limit` bytes of its value. A touch has the version that it kept.
    ///
    /// - Returns: nil if its head is damaged.
    init?(_ key: UnsafeRawBufferPointer, _ stored: UnsafeRawBufferPointer, atMost limit: Int) {
        guard !InternalKey.isDelete(key) else {
            self.init(version: InternalKey.index(key), value: nil, author: ValueHead.author(ofTombstone: stored))
            return
        }
        guard let put = StoredValue(key, stored, atMost: limit) else { return nil }
        let author = InternalKey.hasHead(key) ? ValueHead(of: stored)?.author : nil
        self.init(version: put.version, value: put.bytes, expiration: put.expiration, author: author)
    }
}

extension StoredValue {
    /// One version of a key, with a copy of the first `limit` bytes of its value.
    ///
    /// - Returns: nil if its head is damaged, or its index is 0. A transaction copies both into a new head.
    @inline(__always)
    package init?(_ key: UnsafeRawBufferPointer, _ stored: UnsafeRawBufferPointer, atMost limit: Int = .max) {
        guard InternalKey.index(key) > 0 else { return nil }
        guard InternalKey.hasHead(key) else {
            self.init(bytes: Self.copy(stored, atMost: limit), version: InternalKey.index(key))
            return
        }
        guard let head = ValueHead(of: stored) else { return nil }
        self.init(
            bytes: Self.copy(ValueHead.value(of: stored), atMost: limit),
            version: head.version ?? InternalKey.index(key),
            created: head.created, writes: head.writes, expiration: head.expiration, etcdVersion: head.etcdVersion)
    }

    @inline(__always)
    private static func copy(_ value: UnsafeRawBufferPointer, atMost limit: Int) -> [UInt8] {
        [UInt8](UnsafeRawBufferPointer(start: value.baseAddress, count: min(value.count, limit)))
    }
}
