import VikWire

/// An idempotency key of the form `slot.ID.NUMBER.TAIL`. A client sends one write at a time in a slot, and raises the
/// number for each, so the cluster need remember only the last.
struct SlotKey {
    static let idBytes: Int = 16
    /// The id is two such words, and the tail one.
    private static let wordDigits: Int = 16
    private static let prefix: [UInt8] = Array("slot.".utf8)
    private static let separator = UInt8(ascii: ".")

    let id: [UInt8]
    let number: UInt64
    /// Random, to tell apart the writes of a process and of its clone.
    let tail: UInt64

    /// Returns nil unless `key` has exactly that form, with lowercase digits and no leading zeros in the number.
    init?(_ key: [UInt8]) {
        let idMiddle: Int = Self.prefix.count + Self.wordDigits
        let idEnd: Int = idMiddle + Self.wordDigits
        let tailStart: Int = key.count - Self.wordDigits
        guard tailStart > idEnd + 2, key.starts(with: Self.prefix), key[idEnd] == Self.separator,
            key[tailStart - 1] == Self.separator,
            let high = Self.word(key[Self.prefix.count..<idMiddle]), let low = Self.word(key[idMiddle..<idEnd]),
            let number = Self.number(key[(idEnd + 1)..<(tailStart - 1)]), let tail = Self.word(key[tailStart...])
        else { return nil }
        id = [UInt8](fieldBytes: Self.idBytes) { fields in
            fields.write(high)
            fields.write(low)
        }
        self.number = number
        self.tail = tail
    }

    private static func word(_ digits: ArraySlice<UInt8>) -> UInt64? {
        var word: UInt64 = 0
        for digit in digits {
            guard let value = Hex.value(of: digit), Hex.digit(value) == digit else { return nil }
            word = word << 4 | UInt64(value)
        }
        return word
    }

    private static func number(_ digits: ArraySlice<UInt8>) -> UInt64? {
        // No number of 19 digits overflows.
        guard digits.count == 1 || (digits.count <= 19 && digits.first != UInt8(ascii: "0")) else { return nil }
        var number: UInt64 = 0
        for digit in digits {
            guard UInt8(ascii: "0")...UInt8(ascii: "9") ~= digit else { return nil }
            number = 10 * number + UInt64(digit - UInt8(ascii: "0"))
        }
        return number <= Int64.max ? number : nil
    }
}

/// The last write in a slot, and the slot's item in its ``IdempotencyList``.
///
///     offset size
///     0      8    the write's number
///     8      8    its tail
///     16     8    index of the entry that listed the slot
///     24     8    the time of that item
///     32     8    its owner's token id, or 0
///     40     …    the write's ``IdempotencyRecord``
package struct SlotRecord {
    package struct Listing {
        package let index: LogIndex
        package let time: ClusterTime
        package let owner: TokenID?
    }

    private static let headerBytes: Int = 40

    package let number: UInt64
    package let tail: UInt64
    package let listing: Listing
    private let bytes: [UInt8]

    /// Nil if it is damaged. Only a retry needs it.
    package var run: IdempotencyRecord? { IdempotencyRecord(bytes[Self.headerBytes...]) }

    /// Returns nil if `bytes` does not begin like such a record.
    package init?(_ bytes: [UInt8]) {
        guard bytes.count > Self.headerBytes else { return nil }
        func field(_ position: Int) -> UInt64 {
            bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: 8 * position, as: UInt64.self).bigEndian }
        }
        let owner = TokenID(rawValue: field(4))
        self.bytes = bytes
        number = field(0)
        tail = field(1)
        listing = Listing(
            index: LogIndex(rawValue: field(2)), time: ClusterTime(rawValue: field(3)), owner: owner == 0 ? nil : owner)
        guard listing.index <= WireLimits.maxIndex, listing.time <= .latest, owner == 0 || owner.isValid else {
            return nil
        }
    }

    static func encode(_ key: SlotKey, _ listing: Listing, _ run: IdempotencyRecord) -> [UInt8] {
        [UInt8](fieldBytes: headerBytes + run.encodedBytes) { fields in
            fields.write(key.number)
            fields.write(key.tail)
            fields.write(listing.index.rawValue)
            fields.write(listing.time.rawValue)
            fields.write(listing.owner?.rawValue ?? 0)
            run.write(to: &fields)
        }
    }
}
