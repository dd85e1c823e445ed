import VikNetwork
import VikWire

/// Limits a loop's reads of folders, and lets equal requests share one. It does no I/O.
///
/// A request joins only a read that has not begun, so the result is as fresh as its own would be. That read waits for
/// any equal one that is running.
struct FolderQueue {
    struct Read {
        let query: FolderQuery
        let token: TokenID
        let source: SourceAddress
        var requests: [UInt64]

        fileprivate var id: UInt64 { requests[0] }
    }

    private var turns: PageQueue
    /// The reads that wait in `turns`.
    private var queued: [UInt64: FolderQuery] = [:]
    private var waiting: [FolderQuery: Read] = [:]
    private var running: Set<FolderQuery> = []

    init(limit: Int) {
        turns = PageQueue(limit: limit)
    }

    /// - Returns: a read that may begin now.
    mutating func add(_ request: UInt64, for query: FolderQuery, token: TokenID, of source: SourceAddress) -> Read? {
        let isFirst = waiting[query] == nil && !running.contains(query)
        waiting[query, default: Read(query: query, token: token, source: source, requests: [])].requests.append(request)
        return isFirst ? admit(query) : nil
    }

    /// - Returns: the next read that some client still waits for.
    mutating func finish(_ read: Read, isAwaited: (UInt64) -> Bool) -> Read? {
        var next = end(read)
        while let unwanted = next, !unwanted.requests.contains(where: isAwaited) { next = end(unwanted) }
        return next
    }

    private mutating func end(_ read: Read) -> Read? {
        turns.end(read.id)
        running.remove(read.query)
        if let equal = admit(read.query) { return equal }
        guard let id = turns.next(), let query = queued.removeValue(forKey: id) else { return nil }
        return begin(query)
    }

    private mutating func admit(_ query: FolderQuery) -> Read? {
        guard let read = waiting[query] else { return nil }
        if turns.admit(read.id, of: read.source) { return begin(query) }
        queued[read.id] = query
        return nil
    }

    private mutating func begin(_ query: FolderQuery) -> Read? {
        running.insert(query)
        return waiting.removeValue(forKey: query)
    }
}
