import NIOCore

/// One thing that a token allows.
package enum Right: Hashable, Sendable {
    /// The keys with this prefix.
    case read([UInt8])
    case write([UInt8])
    /// Their earlier versions too, and who wrote them. Includes `read`.
    case history([UInt8])
    case metrics
    /// Backups and the log, which hold every key.
    case backup
    /// Includes every other right.
    case admin

    package var prefix: [UInt8]? {
        switch self {
        case .read(let prefix), .write(let prefix), .history(let prefix): prefix
        case .metrics, .backup, .admin: nil
        }
    }

    /// What both rights allow; nil if that is nothing.
    fileprivate func intersection(_ other: Right) -> Right? {
        if self == other || other == .admin { return self }
        if self == .admin { return other }
        guard let own = prefix, let others = other.prefix else { return nil }
        let (shorter, longer) = own.count < others.count ? (own, others) : (others, own)
        guard longer.starts(with: shorter) else { return nil }
        return switch (self, other) {
        case (.write, .write): .write(longer)
        case (.write, _), (_, .write): nil
        case (.history, .history): .history(longer)
        default: .read(longer)
        }
    }

    fileprivate var level: Level {
        switch self {
        case .read, .write, .metrics, .admin: .tokens
        case .history: .history
        case .backup: .archive
        }
    }
}

extension Right: CustomStringConvertible {
    /// As users write it, with the prefix percent-encoded.
    package var description: String {
        switch self {
        case .read(let prefix): "read:" + Self.text(of: prefix)
        case .write(let prefix): "write:" + Self.text(of: prefix)
        case .history(let prefix): "history:" + Self.text(of: prefix)
        case .metrics: "metrics"
        case .backup: "backup"
        case .admin: "admin"
        }
    }

    package static func text(of key: some Sequence<UInt8>) -> String {
        Hex.percentEncode(key) { 0x21...0x7E ~= $0 && !",%*".utf8.contains($0) }
    }
}

/// Everything that a token allows. The layout is in `proto-spec.md`.
package struct Rights: Equatable, Sendable {
    package static let maxPrefixes = 64
    /// The limit on all prefixes together, in bytes.
    package static let maxPrefixBytes = WireLimits.maxKeyBytes

    /// In the order in which they were given, without duplicates.
    package let all: [Right]
    package let isAdmin: Bool
    package let mayReadMetrics: Bool
    package let mayBackUp: Bool
    package let readable: PrefixSet
    package let writable: PrefixSet
    package let historical: PrefixSet

    package init(_ rights: [Right]) {
        var seen: Set<Right> = []
        all = rights.filter { seen.insert($0).inserted }
        isAdmin = seen.contains(.admin)
        mayReadMetrics = isAdmin || seen.contains(.metrics)
        mayBackUp = isAdmin || seen.contains(.backup)
        let past: [[UInt8]] =
            isAdmin ? [[]] : all.compactMap { if case .history(let prefix) = $0 { prefix } else { nil } }
        historical = PrefixSet(past)
        readable = PrefixSet(past + all.compactMap { if case .read(let prefix) = $0 { prefix } else { nil } })
        writable = PrefixSet(
            isAdmin ? [[]] : all.compactMap { if case .write(let prefix) = $0 { prefix } else { nil } })
    }

    /// The lowest level at which a token may have these rights.
    package var level: Level { all.lazy.map(\.level).max() ?? .tokens }

    package var isWithinLimits: Bool {
        let prefixes = all.compactMap(\.prefix)
        return prefixes.count <= Self.maxPrefixes && prefixes.reduce(0) { $0 + $1.count } <= Self.maxPrefixBytes
    }

    /// Whether these rights allow everything that `others` do.
    package func includes(_ others: Rights) -> Bool {
        others.all.allSatisfy { right in all.contains { $0.intersection(right) == right } }
    }

    /// What both allow, as far as that is within the limits.
    package func intersection(_ other: Rights) -> Rights {
        if other.includes(self) { return self }
        var common = Rights([])
        for right in all.flatMap({ other.all.compactMap($0.intersection) }) where !common.includes(Rights([right])) {
            let wider = Rights(common.all.filter { right.intersection($0) != $0 } + [right])
            if wider.isWithinLimits { common = wider }
        }
        return common
    }

    private enum Kind: UInt8 {
        case read = 1
        case write = 2
        case metrics = 3
        case admin = 4
        case history = 5
        case backup = 6
    }

    func write(into buffer: inout ByteBuffer) {
        buffer.writeInteger(UInt8(all.count))
        for right in all {
            let kind: Kind =
                switch right {
                case .read: .read
                case .write: .write
                case .history: .history
                case .metrics: .metrics
                case .backup: .backup
                case .admin: .admin
                }
            buffer.writeInteger(kind.rawValue)
            guard let prefix = right.prefix else { continue }
            buffer.writeInteger(UInt16(prefix.count))
            buffer.writeBytes(prefix)
        }
    }

    init(from buffer: inout ByteBuffer) throws(WireError) {
        func prefix() throws(WireError) -> [UInt8] {
            guard let length: UInt16 = buffer.readInteger(), let bytes = buffer.readBytes(length: Int(length)) else {
                throw .truncated("prefix")
            }
            return bytes
        }
        guard let count: UInt8 = buffer.readInteger() else { throw .truncated("rights") }
        var rights: [Right] = []
        for _ in 0..<count {
            guard let kind: UInt8 = buffer.readInteger() else { throw .truncated("rights") }
            switch Kind(rawValue: kind) {
            case .read: rights.append(.read(try prefix()))
            case .write: rights.append(.write(try prefix()))
            case .history: rights.append(.history(try prefix()))
            case .metrics: rights.append(.metrics)
            case .backup: rights.append(.backup)
            case .admin: rights.append(.admin)
            case nil: throw .unknown(field: "right", value: UInt64(kind))
            }
        }
        self.init(rights)
        guard all.count == count, isWithinLimits else { throw .invalid("rights are repeated or exceed their limits") }
    }
}

extension Rights: CustomStringConvertible {
    package var description: String { all.isEmpty ? "nothing" : all.map(\.description).joined(separator: ",") }
}

/// The keys that begin with any of several prefixes, along with the queues of the locks among them.
///
/// The keys of a queue (``LockQueueKeys``) count as the lock's key, so that the right to take a lock includes the right
/// to wait for it.
package struct PrefixSet: Equatable, Sendable {
    /// In ascending order, with a gap between any two.
    private let ranges: [KeyRange]

    init(_ prefixes: [[UInt8]]) {
        ranges = prefixes.sorted { $0.lexicographicallyPrecedes($1) }.reduce(into: []) { ranges, prefix in
            let range = KeyRange(prefix: prefix)
            guard let last = ranges.last, last.end.isEmpty || !last.end.lexicographicallyPrecedes(prefix) else {
                return ranges.append(range)
            }
            if !last.reaches(range.end) { ranges[ranges.count - 1].end = range.end }
        }
    }

    package var isEmpty: Bool { ranges.isEmpty }

    package func contains(_ key: [UInt8]) -> Bool { key.withUnsafeBytes { contains($0) } }

    /// Not generic, because other modules could not specialize it, and every request calls it.
    package func contains(_ key: UnsafeRawBufferPointer) -> Bool {
        range(around: key) != nil || LockQueueKeys.queue(of: Array(key)).flatMap { range(around: $0.lock) } != nil
    }

    /// Whether the set has every key of `keys`.
    package func covers(_ keys: KeyRange) -> Bool {
        if !keys.end.isEmpty, !keys.start.lexicographicallyPrecedes(keys.end) { return true }
        if range(around: keys.start)?.reaches(keys.end) == true { return true }
        guard let (prefix, lock) = LockQueueKeys.queue(of: keys.start) else { return false }
        return KeyRange(prefix: Array(prefix)).reaches(keys.end) && range(around: lock) != nil
    }

    private func range(around key: some RandomAccessCollection<UInt8>) -> KeyRange? {
        let low = ranges.partitioningIndex { key.lexicographicallyPrecedes($0.start) }
        guard low > 0, ranges[low - 1].end.isEmpty || key.lexicographicallyPrecedes(ranges[low - 1].end) else {
            return nil
        }
        return ranges[low - 1]
    }
}

extension KeyRange {
    /// Whether it ends no earlier than a range with this end.
    fileprivate func reaches(_ other: [UInt8]) -> Bool {
        end.isEmpty || !other.isEmpty && !end.lexicographicallyPrecedes(other)
    }
}
