/// The hash function for filter keys and state hashes. It is part of the storage format, and nodes compare its results.
///
/// ``fold(_:)`` and its two constants are `_wymix` and the first two words of `_wyp` in wyhash, final version 4 (Wang
/// Yi, https://github.com/wangyi-fudan/wyhash). The hash around it is simpler: it folds in one word after another.
public enum Hash64 {
    /// 2^64 divided by the golden ratio (Knuth, TAOCP vol. 3, 6.4).
    @inlinable public static var golden: UInt64 { 0x9e37_79b9_7f4a_7c15 }

    /// Starts from the length, and folds in words of eight bytes, little-endian, the last one padded with zeros.
    @inlinable public static func hash(_ bytes: UnsafeRawBufferPointer) -> UInt64 {
        var state = fold(UInt64(bytes.count) ^ golden)
        var offset = 0
        while offset + 8 <= bytes.count {
            state = fold(state ^ UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)))
            offset += 8
        }
        var last: UInt64 = 0
        var shift: UInt64 = 0
        while offset < bytes.count {
            last |= UInt64(bytes[offset]) << shift
            shift += 8
            offset += 1
        }
        return fold(state ^ last)
    }

    /// Multiplies by an odd constant and XORs the two halves of the product. Zero does not map to zero.
    @inlinable public static func fold(_ word: UInt64) -> UInt64 {
        let product = (word ^ 0x2d35_8dcc_aa6c_78a5).multipliedFullWidth(by: 0x8bb8_4b93_962e_acc9)
        return product.high ^ product.low
    }
}
