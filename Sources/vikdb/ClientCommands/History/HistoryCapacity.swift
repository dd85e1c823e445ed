import FoundationEssentials
import VikClient
import VikCommandLine
import VikPlatform

extension HistoryStatus {
    var text: String {
        let text = "history reaches back to version \(oldest)"
        guard let oldestTime else { return text }
        return "\(text), \(LogText.escaped(oldestTime))"
    }
}

/// Estimates whether a deletion can be undone.
enum HistoryCapacity {
    /// The bytes that history needs for a deleted key, besides its value and two copies of the key: one with the value
    /// and one with the tombstone.
    private static let overheadPerKey: Int = 48
    /// When history is full, a node cuts it down to about three quarters of its limit.
    private static let safePercent: Int = 70
    /// The timeout of each request. It is short, because a struggling node must not hold up a deletion that may be
    /// meant to relieve it.
    private static let timeout: Duration = .seconds(2)

    /// Nil if the node keeps no history.
    static func status(_ db: VikClient) async throws -> HistoryStatus? {
        struct Health: Decodable {
            let history: HistoryStatus?
        }
        var request = APIRequest(.get, "/health")
        request.isPatient = false
        return try await db.withTimeout(timeout).send(request, for: Health.self).history
    }

    /// A size in KiB, rounded up, or from 10 MiB on in MiB, rounded down.
    private static func size(_ bytes: Int) -> String {
        let mebibytes = bytes >> 20
        if mebibytes >= 10 { return "\(mebibytes) MiB" }
        let kibibytes = (bytes + 1_023) >> 10
        return "\(kibibytes) KiB"
    }

    /// Whether history needs more than `maxBytes` for the values of these keys and their tombstones.
    private static func exceeds(_ maxBytes: Int, _ scan: VikClient.Scan) async throws -> Bool {
        let totals = try await scan.measure()
        return totals.bytes + totals.keyBytes + totals.count * overheadPerKey > maxBytes
    }

    /// A warning if history may be too small to undo the deletion of a prefix.
    ///
    /// - Returns: nil if the keys fit, or cannot be measured, as with an access token that may only write.
    static func warning(beforeDeleting prefix: Data, _ db: VikClient) async -> String? {
        do {
            guard let status = try await status(db) else { return "this node keeps no history, so there is no undo" }
            let safeBytes = status.maxSize / 100 * safePercent
            let scan = db.withTimeout(timeout).scan(prefix: prefix, consistency: .stale).latestPages()
            guard try await exceeds(safeBytes, scan) else { return nil }
            return "these keys take more than \(size(safeBytes)), to which history may be cut, since -history-max and "
                + "the free disk space leave \(size(status.maxSize)); so an undo may be impossible"
        } catch {
            return nil
        }
    }
}
