/// The values that each key may hold, given the cluster's responses. Confined to the clients' event loop.
///
/// Each key belongs to one client with one put in progress, so there is no doubt about its last acknowledged write. A
/// write with an unknown outcome may still take effect at any time, so its value stays valid too.
final class Ledger {
    /// The number of each key's last acknowledged write, or 0 if there is none.
    private var acknowledged: [UInt64]
    private var unknown: [Int: Set<UInt64>] = [:]
    private var lastNumber: UInt64 = 0
    private(set) var acknowledgedKeys = 0

    init(keys: Int) {
        acknowledged = Array(repeating: 0, count: keys)
    }

    var keys: Range<Int> { acknowledged.indices }

    /// The next write, with a unique number.
    func write(to key: Int) -> Write {
        lastNumber += 1
        return Write(key: key, number: lastNumber)
    }

    func acknowledge(_ write: Write) {
        if acknowledged[write.key] == 0 { acknowledgedKeys += 1 }
        acknowledged[write.key] = write.number
    }

    func doubt(_ write: Write) {
        unknown[write.key, default: []].insert(write.number)
    }

    func isAcknowledged(_ key: Int) -> Bool {
        acknowledged[key] != 0
    }

    func allows(_ number: UInt64, for key: Int) -> Bool {
        acknowledged[key] == number || unknown[key]?.contains(number) == true
    }
}
