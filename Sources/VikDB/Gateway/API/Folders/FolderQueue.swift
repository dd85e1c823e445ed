import VikNetwork
import VikWire

/// Limits a loop's reads of folders, and lets equal requests share one. It does no I/O.
///
/// A request joins only a read that has not begun, so the result is as fresh as its own would be.
struct FolderQueue {
    struct Read {
        /// That of its first request.
        let id: UInt64
        let query: FolderQuery
        let token: TokenID
        var requests: [UInt64]
    }

    private var turns: PageQueue
    private var waiting: [UInt64: Read] = [:]
    private var waitingIDs: [FolderQuery: UInt64] = [:]

    init(limit: Int) {
        turns = PageQueue(limit: limit)
    }

    /// - Returns: a read that may begin now.
    mutating func add(_ request: UInt64, for query: FolderQuery, token: TokenID, of source: SourceAddress) -> Read? {
        if let id = waitingIDs[query] {
            waiting[id]?.requests.append(request)
            return nil
        }
        let read = Read(id: request, query: query, token: token, requests: [request])
        if turns.admit(read.id, of: source) { return read }
        waiting[read.id] = read
        waitingIDs[query] = read.id
        return nil
    }

    /// - Returns: the next read that some client still waits for.
    mutating func finish(_ read: Read, isAwaited: (UInt64) -> Bool) -> Read? {
        turns.end(read.id)
        while let id = turns.next(), let next = waiting.removeValue(forKey: id) {
            waitingIDs[next.query] = nil
            if next.requests.contains(where: isAwaited) { return next }
            turns.end(id)
        }
        return nil
    }
}
