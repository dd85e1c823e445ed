/// The layout of the keys under which clients wait for locks, as specified in docs/lock-protocol.md.
package enum LockQueueKeys {
    /// The start of the keys of all queues.
    package static let root: [UInt8] = Array(".vikdb/waiters/".utf8)
    /// The digits of ``WireLimits/maxKeyBytes``.
    private static let maxLengthDigits: Int = 4

    /// The start of the keys in the queue of `lock`.
    package static func prefix(of lock: [UInt8]) -> [UInt8] { root + "\(lock.count):".utf8 + lock + "/".utf8 }

    /// The prefix of the queue that `key` is in, and the key of its lock.
    static func queue(of key: [UInt8]) -> (prefix: ArraySlice<UInt8>, lock: ArraySlice<UInt8>)? {
        guard key.starts(with: root),
            let colon = key[root.count...].prefix(maxLengthDigits + 1).firstIndex(of: UInt8(ascii: ":")),
            let length = UInt16(String(decoding: key[root.count..<colon], as: UTF8.self))
        else { return nil }
        let end = colon + 1 + Int(length)
        guard end < key.count, key[end] == UInt8(ascii: "/") else { return nil }
        return (key[...end], key[colon + 1..<end])
    }
}
