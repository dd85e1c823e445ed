import NIOCore
import VikWire

/// An entry of puts and deletes without conditions. It reads nothing, so it goes straight into the memtable.
struct PlainCommand {
    /// What precedes the values of a command that has an author.
    private struct AuthorHeads {
        let put: [UInt8]
        let tombstone: [UInt8]

        init(_ author: TokenID, at index: LogIndex) {
            put = ValueHead(created: index, writes: 1, author: author).with([])
            tombstone = ValueHead.tombstone(by: author)
        }
    }

    let payload: ByteBuffer
    /// As many as the payload announces.
    let operations: Int
    private let index: LogIndex
    private let heads: AuthorHeads?

    @inline(__always)
    init(_ entry: Entry) {
        payload = entry.payload
        let announced: UInt32 = payload.getInteger(at: payload.readerIndex) ?? 0
        operations = min(Int(announced), WireLimits.maxOperationsPerCommand)
        index = entry.index
        heads = entry.author.map { AuthorHeads($0, at: entry.index) }
    }

    var payloadBytes: Int { payload.readableBytes + operations * (heads?.put.count ?? 0) }

    /// - Returns: the number of operations.
    @inline(__always)
    func insert(into memtable: Memtable, _ gaps: inout KeyGaps) throws(WireError) -> Int {
        defer { memtable.linkStaged() }
        let count = try Command.forEachOperation(in: payload) { ordinal, key, value in
            guard let heads else { return memtable.stage(.user, key, value, index: index, ordinal: ordinal) }
            let head = value == nil ? heads.tombstone : heads.put
            memtable.stage(.user, key, value, index: index, ordinal: ordinal, head: head)
        }
        if !gaps.isEmpty { gaps.fill(by: payload, at: index) }
        return count
    }
}
