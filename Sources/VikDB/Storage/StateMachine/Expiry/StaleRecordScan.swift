import VikPlatform
import VikWire

/// One step of a leader's search for stale records: deadlines and lease attachments that their keys no longer have.
/// Puts and deletes leave them behind, because finding them would cost every write a read.
package struct StaleRecordScan: Sendable {
    /// Where a pass over all records begins.
    package static let start = ClusterRecord.deadlines()
    /// The maximum size of the keys examined, and the tombstones stepped over.
    private static let maxBytes = 256 << 10
    private static let maxSkipped = 20_000

    /// Each holds only stale records.
    package private(set) var ranges: [CleanupEntry.RecordRange] = []
    package private(set) var examined = 0
    package private(set) var stale = 0
    /// Where the pass continues; nil at its end.
    package private(set) var next: [UInt8]?

    /// Examines up to `limit` records.
    package init(_ view: EngineView, from position: [UInt8], limit: Int) throws(StorageError) {
        // Expiry is about to remove the deadlines that have passed.
        let pending = ClusterRecord.deadlines(from: try view.clock().time)
        let first = position.precedes(pending) ? pending : position
        let isInDeadlines = first.precedes(ClusterRecord.deadlinesEnd)
        var cursor = view.cursor(pausingAfter: Self.maxSkipped)
        try cursor.seek(.system, first)
        var bytes = 0
        var extendsRange = false
        while let record = cursor.record, cursor.userKey[0] == first[0] {
            let key = [UInt8](cursor.userKey)
            guard !cursor.isPaused, examined < limit, bytes < Self.maxBytes else {
                next = key
                return
            }
            examined += 1
            bytes += key.count
            if let (name, expiration) = record.attachment, try !view.expiration(of: name).matches(expiration) {
                stale += 1
                if extendsRange {
                    ranges[ranges.count - 1].last = key
                } else {
                    ranges.append(.init(first: key, last: key))
                }
                extendsRange = true
            } else {
                extendsRange = false
            }
            try cursor.next()
        }
        next = isInDeadlines ? ClusterRecord.leasedKeys : nil
    }
}

extension EngineView {
    fileprivate func expiration(of key: [UInt8]) throws(StorageError) -> Expiration? {
        try state.find(SearchKey(.user, key, bound: index, valueBytes: 0))?.expiration
    }
}
