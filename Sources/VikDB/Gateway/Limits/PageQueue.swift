import NIOCore
import VikNetwork

/// Limits how many range pages the node reads concurrently, because each holds megabytes until its response is sent.
/// Further pages are queued and served round-robin by client address. A page is identified by its request's id.
package struct PageQueue {
    private let limit: Int
    private var underWay: Set<UInt64> = []
    private var waiting: [SourceAddress: CircularBuffer<UInt64>] = [:]
    /// The addresses with queued pages, each listed once.
    private var addresses = CircularBuffer<SourceAddress>()

    package init(limit: Int) {
        self.limit = limit
    }

    /// - Returns: whether the page may be read immediately. If not, ``next()`` returns it later.
    package mutating func admit(_ requestID: UInt64, of source: SourceAddress) -> Bool {
        if underWay.count < limit, addresses.isEmpty {
            underWay.insert(requestID)
            return true
        }
        if waiting[source] == nil { addresses.append(source) }
        waiting[source, default: CircularBuffer()].append(requestID)
        return false
    }

    /// Returns a queued page that may now be read.
    package mutating func next() -> UInt64? {
        guard underWay.count < limit, let source = addresses.popFirst() else { return nil }
        let requestID = waiting[source]!.removeFirst()
        if waiting[source]!.isEmpty { waiting[source] = nil } else { addresses.append(source) }
        underWay.insert(requestID)
        return requestID
    }

    /// Call this when the page has been served or abandoned. Does nothing for other kinds of request.
    package mutating func end(_ requestID: UInt64) {
        if !underWay.isEmpty { underWay.remove(requestID) }
    }
}
