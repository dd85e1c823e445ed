import NIOCore
import VikWire

/// A file that records an archiver's `-keep`, so that one without the flag deletes nothing that the other would keep.
/// Like an ``ArchiveFile``, it says everything in its name.
package struct RetentionRecord: Equatable, Sendable {
    private static let daySeconds: UInt64 = 86_400
    package static let defaultRetention: Duration = .seconds(14 * daySeconds)

    package let cluster: ClusterID
    /// Orders the records of a folder without a clock.
    package let sequence: UInt32
    package let retention: Duration
    private let nonce: UInt32

    /// - Parameter previous: the newest record in the cluster's folder.
    package init(_ retention: Duration, of cluster: ClusterID, after previous: RetentionRecord?, nonce: UInt32) {
        self.cluster = cluster
        self.retention = retention
        self.nonce = nonce
        sequence = min(previous?.sequence ?? 0, .max - 1) + 1
    }

    /// Nil unless `path` is the ``path`` of a record.
    package init?(path: String) {
        let parts: [Substring] = path.utf8.split { "/-.".utf8.contains($0) }.map(Substring.init)
        guard parts.count == 5, let cluster = ClusterID(String(parts[0])), let sequence = UInt32(parts[1]),
            let seconds = UInt32(parts[2]), seconds > 0, let nonce = UInt32(parts[3], radix: 16)
        else { return nil }
        self.cluster = cluster
        self.sequence = sequence
        self.nonce = nonce
        retention = .seconds(seconds)
        guard self.path == path else { return nil }
    }

    package var path: String {
        "\(cluster)/\(sequence)-\(retention.wholeSeconds)-\(String(nonce, radix: 16, width: 8)).keep"
    }

    /// Some remotes store no empty files.
    var contents: ByteBuffer { ByteBuffer(string: "-keep \(retention.wholeSeconds)s\n") }

    /// Two archivers may write a record at once, and then the longer time wins.
    package func supersedes(_ other: RetentionRecord?) -> Bool {
        other.map { (sequence, retention) > ($0.sequence, $0.retention) } ?? true
    }

    /// The retention for a folder without a record, whose archiver may have had any `-keep`.
    ///
    /// - Parameter others: those of the archive's other folders, one of which may be this cluster's origin.
    package static func safeRetention(oldestBackup: UnixTime?, at now: UnixTime, others: [Duration]) -> Duration {
        let age: UInt64 = oldestBackup.map { now.duration(since: $0).wholeSeconds } ?? 0
        let days: UInt64 = (age + daySeconds - 1) / daySeconds
        return others.reduce(max(defaultRetention, .seconds(days * daySeconds)), max)
    }
}
