import FoundationEssentials
import VikClient
import VikDB

/// The `history` field of a node's health and status.
struct HistoryStatus: Decodable {
    let oldest: UInt64
    let oldestTime: String?
    let maxSize: Int

    var text: String {
        "history reaches back to version \(oldest)" + (oldestTime.map { ", \(LogText.escaped($0))" } ?? "")
    }
}

/// Tells whether a deletion can be undone.
enum HistoryCapacity {
    /// What history adds to a value and its tombstone, besides their keys.
    private static let overheadPerKey: Int = 48
    /// When history is full, a node cuts it down to about three quarters of its limit.
    private static let safePercent: Int = 70
    /// For each request: a struggling node must not hold up a deletion that may be meant to relieve it.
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

    private static func size(_ bytes: Int) -> String {
        bytes < 10 << 20 ? "\((bytes + 1_023) >> 10) KiB" : "\(bytes >> 20) MiB"
    }

    /// Nil if the keys fit, or if that cannot be told, as with a token that may only write.
    static func warning(beforeDeleting prefix: Data, _ db: VikClient) async -> String? {
        do {
            guard let status = try await status(db) else { return "this node keeps no history, so there is no undo" }
            let keys = try await db.withTimeout(timeout).scan(prefix: prefix, consistency: .stale).measure()
            let bytes = keys.bytes + keys.count * (prefix.count + overheadPerKey)
            guard bytes > status.maxSize / 100 * safePercent else { return nil }
            return "these keys take \(size(bytes)), but history may be cut to \(safePercent) % of the "
                + "\(size(status.maxSize)) that -history-max and the free disk space leave, so an undo may be impossible"
        } catch {
            return nil
        }
    }
}
