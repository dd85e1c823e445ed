import Glibc

extension [UInt8] {
    /// Compares in byte order, as used for user keys and values.
    package func precedes(_ other: [UInt8]) -> Bool {
        let order = memcmp(self, other, Swift.min(count, other.count))
        return order == 0 ? count < other.count : order < 0
    }
}
