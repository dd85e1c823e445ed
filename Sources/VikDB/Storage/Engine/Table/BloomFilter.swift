/// Rules out keys that are definitely not in a table. It uses ten bits per key, for a false positive rate of about 1%.
///
/// This is a blocked Bloom filter (Putze, Sanders and Singler, "Cache-, Hash- and Space-Efficient Bloom Filters",
/// 2007): all bits of a key are in one cache line of 64 bytes, so a lookup costs one cache miss. The filter block is an
/// array of such lines. For a key with hash h and n lines, the line is the high half of the 128-bit product h * n
/// (Lemire, "Fast Random Integer Generation in an Interval", 2019). The position of bit i of `probes` in the line is
/// the low 9 bits of `h >> (9 * i)`.
package enum BloomFilter {
    private static let bitsPerKey = 10
    package static let lineBytes = 64
    /// Bits that each key sets.
    private static let probes = 6

    /// Builds the filter of the keys whose stems have these hashes.
    static func build(_ hashes: [UInt64]) -> [UInt8] {
        let lines = max(1, (hashes.count * bitsPerKey + lineBytes * 8 - 1) / (lineBytes * 8))
        var bytes = [UInt8](repeating: 0, count: lines * lineBytes)
        for hash in hashes {
            let line = Int(hash.multipliedFullWidth(by: UInt64(lines)).high) * lineBytes
            for probe in 0..<probes {
                let bit = Int((hash >> UInt64(9 * probe)) & 511)
                bytes[line + bit / 8] |= 1 << UInt8(bit & 7)
            }
        }
        return bytes
    }

    /// - Returns: false if the key with this hash is certainly not in the table.
    static func mayContain(_ hash: UInt64, in filter: UnsafeRawBufferPointer) -> Bool {
        filter.count < lineBytes
            || mayContain(hash, in: filter, lineAt: lineOffset(of: hash, filterBytes: filter.count))
    }

    /// Where the line of the key with this hash begins.
    @inline(__always)
    static func lineOffset(of hash: UInt64, filterBytes: Int) -> Int {
        Int(hash.multipliedFullWidth(by: UInt64(filterBytes / lineBytes)).high) * lineBytes
    }

    /// - Parameter filter: any part of a filter that has the key's line.
    @inline(__always)
    static func mayContain(_ hash: UInt64, in filter: UnsafeRawBufferPointer, lineAt line: Int) -> Bool {
        for probe in 0..<probes {
            let bit = Int((hash >> UInt64(9 * probe)) & 511)
            if filter[line + bit / 8] & (1 << UInt8(bit & 7)) == 0 { return false }
        }
        return true
    }
}
