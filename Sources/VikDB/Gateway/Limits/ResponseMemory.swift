import NIOCore
import VikNetwork

/// Counts the large responses that a loop's clients have not read yet. A body that several of them share counts once.
///
/// Methods that reserve memory return the slots whose connections must be closed for it, or nil if there is no room.
struct ResponseMemory {
    private enum Holder: Hashable {
        case slot(Int)
        /// Its readers keep the body alive, so no other has that address.
        case sharedBody(address: UInt)
    }

    private var quota: Quota<Holder>
    private var readers: [Holder: Set<Int>] = [:]
    private var bodyOfSlot: [Int: Holder] = [:]

    init(limit: Int) {
        quota = Quota(limit: limit)
    }

    var total: Int { quota.total }

    mutating func hold(_ count: Int, slot: Int, of source: SourceAddress) -> [Int]? {
        take(count, for: .slot(slot), of: source)
    }

    mutating func release(_ count: Int, slot: Int) {
        quota.release(count, of: .slot(slot))
    }

    /// The body is charged to its first reader's address.
    mutating func share(_ body: ByteBuffer, slot: Int, of source: SourceAddress) -> [Int]? {
        let holder = Holder.sharedBody(address: body.withUnsafeReadableBytes { UInt(bitPattern: $0.baseAddress) })
        let isCounted = readers[holder] != nil
        guard let evicted = isCounted ? [] : take(body.readableBytes, for: holder, of: source) else { return nil }
        readers[holder, default: []].insert(slot)
        bodyOfSlot[slot] = holder
        return evicted
    }

    mutating func stopSharing(slot: Int) {
        guard let holder = bodyOfSlot.removeValue(forKey: slot) else { return }
        readers[holder]?.remove(slot)
        guard readers[holder]?.isEmpty == true else { return }
        readers[holder] = nil
        quota.remove(holder)
    }

    mutating func remove(slot: Int) {
        quota.remove(.slot(slot))
        stopSharing(slot: slot)
    }

    private mutating func take(_ count: Int, for holder: Holder, of source: SourceAddress) -> [Int]? {
        guard let evicted = quota.take(count, for: holder, of: source) else { return nil }
        return evicted.flatMap { holder -> [Int] in
            if case .slot(let slot) = holder { return [slot] }
            return readers.removeValue(forKey: holder)?.sorted() ?? []
        }
    }
}
