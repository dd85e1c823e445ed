import Glibc
import VikWire

/// The operation that a version of a key represents.
enum VersionKind: UInt8, Sendable {
    case put = 1
    case delete = 2
    /// The value follows a ``ValueHead``.
    case putWithHead = 3
}

/// The key of one version of a key, in memtables and tables:
///
///     offset size
///     0      1    space
///     1      K    key
///     1+K    8    index of the Raft entry that wrote it
///     9+K    4    ordinal of the operation within the entry
///     13+K   1    kind: 1 = put, 2 = delete, 3 = put with a head
///
/// Internal keys are ordered by space and key, ascending, then by index and ordinal, *descending*: the newest version
/// of a key comes first (invariant 19). Space and key together are the *stem*; the rest is the trailer.
package enum InternalKey {
    package static let trailerBytes = 13
    package static let minBytes = 1 + trailerBytes
    package static var maxBytes: Int { 1 + WireLimits.maxKeyBytes + RecordFormat.maxKeyOverhead + trailerBytes }

    /// Negative, zero or positive, like `memcmp`. Both keys must have at least ``minBytes``.
    @inline(__always)
    package static func compare(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Int {
        let leftStem = left.count - trailerBytes
        let rightStem = right.count - trailerBytes
        let order = memcmp(left.baseAddress!, right.baseAddress!, min(leftStem, rightStem))
        if order != 0 { return Int(order) }
        if leftStem != rightStem { return leftStem - rightStem }
        return compareTrailers(left.baseAddress! + leftStem, right.baseAddress! + rightStem)
    }

    /// Compares two versions of one key by their trailers: the newer one comes first.
    @inline(__always)
    static func compareTrailers(_ left: UnsafeRawPointer, _ right: UnsafeRawPointer) -> Int {
        let leftIndex = left.loadUnaligned(as: UInt64.self).bigEndian
        let rightIndex = right.loadUnaligned(as: UInt64.self).bigEndian
        if leftIndex != rightIndex { return leftIndex > rightIndex ? -1 : 1 }
        let leftOrdinal = left.loadUnaligned(fromByteOffset: 8, as: UInt32.self).bigEndian
        let rightOrdinal = right.loadUnaligned(fromByteOffset: 8, as: UInt32.self).bigEndian
        return Int(rightOrdinal) - Int(leftOrdinal)
    }

    /// How many leading bytes are equal, up to `limit`. Compares eight at a time.
    @inline(__always)
    static func sharedBytes(_ left: UnsafeRawPointer, _ right: UnsafeRawPointer, atMost limit: Int) -> Int {
        var shared = 0
        while shared + 8 <= limit {
            let difference =
                left.loadUnaligned(fromByteOffset: shared, as: UInt64.self).littleEndian
                ^ right.loadUnaligned(fromByteOffset: shared, as: UInt64.self).littleEndian
            if difference != 0 { return shared + difference.trailingZeroBitCount / 8 }
            shared += 8
        }
        while shared < limit,
            left.load(fromByteOffset: shared, as: UInt8.self) == right.load(fromByteOffset: shared, as: UInt8.self)
        { shared += 1 }
        return shared
    }

    /// Space and key, without the trailer.
    @inline(__always)
    package static func stem(_ key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: key.baseAddress, count: key.count - trailerBytes)
    }

    /// The key as the client wrote it, without space and trailer.
    @inline(__always)
    package static func userKey(_ key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: key.baseAddress! + 1, count: key.count - minBytes)
    }

    /// Negative, zero or positive, like `memcmp`.
    @inline(__always)
    package static func compareStems(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Int {
        let order = memcmp(left.baseAddress!, right.baseAddress!, min(left.count, right.count))
        return order != 0 ? Int(order) : left.count - right.count
    }

    /// Like ``compareStems(_:_:)``, but for user keys, which may be empty.
    package static func compareUserKeys(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Int {
        left.isEmpty || right.isEmpty ? left.count - right.count : compareStems(left, right)
    }

    @inline(__always)
    package static func index(_ key: UnsafeRawBufferPointer) -> LogIndex {
        LogIndex(rawValue: key.loadUnaligned(fromByteOffset: key.count - trailerBytes, as: UInt64.self).bigEndian)
    }

    static func ordinal(_ key: UnsafeRawBufferPointer) -> UInt32 {
        key.loadUnaligned(fromByteOffset: key.count - trailerBytes + 8, as: UInt32.self).bigEndian
    }

    @inline(__always)
    package static func isDelete(_ key: UnsafeRawBufferPointer) -> Bool {
        key[key.count - 1] == VersionKind.delete.rawValue
    }

    @inline(__always)
    package static func hasHead(_ key: UnsafeRawBufferPointer) -> Bool {
        key[key.count - 1] == VersionKind.putWithHead.rawValue
    }

    /// A short key for a table's index, between two neighbours in the table: after all versions of `last`, and before
    /// all versions of `next`, whose stem must be greater.
    ///
    /// It is the shortest prefix of the stem of `next` that tells the two apart (Bayer and Unterauer, "Prefix B-Trees",
    /// 1977). That may be the whole stem, so the trailer has an index above ``WireLimits/maxIndex``, which sorts before
    /// every version.
    package static func separator(after last: UnsafeRawBufferPointer, before next: UnsafeRawBufferPointer) -> [UInt8] {
        let lastStem = stem(last)
        let nextStem = stem(next)
        var shared = 0
        while shared < lastStem.count, lastStem[shared] == nextStem[shared] { shared += 1 }
        let prefix = UnsafeRawBufferPointer(rebasing: nextStem[...shared])
        return [UInt8](unsafeUninitializedCapacity: prefix.count + trailerBytes) { bytes, count in
            count = prefix.count + trailerBytes
            let target = UnsafeMutableRawPointer(bytes.baseAddress!)
            memcpy(target, prefix.baseAddress!, prefix.count)
            writeTrailer(to: target + prefix.count, index: .max, ordinal: .max, kind: .put)
        }
    }

    /// Writes an internal key of `1 + key.count + trailerBytes` bytes to `target`.
    @inline(__always)
    static func write(
        to target: UnsafeMutableRawPointer, space: KeySpace, key: UnsafeRawBufferPointer, index: LogIndex,
        ordinal: UInt32, kind: VersionKind
    ) {
        target.storeBytes(of: space.rawValue, as: UInt8.self)
        if let source = key.baseAddress { memcpy(target + 1, source, key.count) }
        writeTrailer(to: target + 1 + key.count, index: index, ordinal: ordinal, kind: kind)
    }

    @inline(__always)
    private static func writeTrailer(
        to trailer: UnsafeMutableRawPointer, index: LogIndex, ordinal: UInt32, kind: VersionKind
    ) {
        trailer.storeBytes(of: index.rawValue.bigEndian, as: UInt64.self)
        trailer.storeBytes(of: ordinal.bigEndian, toByteOffset: 8, as: UInt32.self)
        trailer.storeBytes(of: kind.rawValue, toByteOffset: 12, as: UInt8.self)
    }
}

// Order of internal keys that are held as arrays, such as the first and last keys of tables.
extension InternalKey {
    static func precedes(_ left: [UInt8], _ right: [UInt8]) -> Bool {
        left.span.withUnsafeBytes { left in right.span.withUnsafeBytes { compare(left, $0) < 0 } }
    }

    /// Whether the stem of `left` sorts before the stem of `right`.
    static func stemPrecedes(_ left: [UInt8], _ right: [UInt8]) -> Bool {
        left.span.withUnsafeBytes { left in right.span.withUnsafeBytes { compareStems(stem(left), stem($0)) < 0 } }
    }
}

/// An internal key to search for. It sorts before every version of its key that is visible at a log index, and after
/// the later ones. Owns its bytes for the duration of one search.
package struct SearchKey: ~Copyable {
    package let bytes: UnsafeRawBufferPointer
    /// How many bytes of the value are copied.
    let valueBytes: Int

    /// - Parameter bound: the last log index that is visible. 0 makes a search key that sorts after all versions.
    package init(_ space: KeySpace, _ key: UnsafeRawBufferPointer, bound: LogIndex, valueBytes: Int = .max) {
        self.valueBytes = valueBytes
        let count = 1 + key.count + InternalKey.trailerBytes
        // malloc is faster than Swift's aligned allocation.
        let target = malloc(count)!
        InternalKey.write(
            to: target, space: space, key: key, index: bound, ordinal: bound == 0 ? 0 : .max, kind: .put)
        bytes = UnsafeRawBufferPointer(start: target, count: count)
    }

    package init(_ space: KeySpace, _ key: [UInt8], bound: LogIndex, valueBytes: Int = .max) {
        // The bytes are copied before the closure returns, while the pointer is valid.
        self = key.span.withUnsafeBytes { SearchKey(space, $0, bound: bound, valueBytes: valueBytes) }
    }

    /// Sorts before every key in every space.
    package static func first() -> SearchKey {
        SearchKey(.system, UnsafeRawBufferPointer(start: nil, count: 0), bound: .max)
    }

    /// - Parameter stem: the stem of a key from a memtable or block, so its space is known to be valid.
    package init(stem: UnsafeRawBufferPointer, bound: LogIndex) {
        let space = KeySpace(rawValue: stem[0])!
        self.init(space, UnsafeRawBufferPointer(rebasing: stem.dropFirst()), bound: bound)
    }

    deinit {
        free(UnsafeMutableRawPointer(mutating: bytes.baseAddress!))
    }
}
