import NIOCore
import VikWire

/// What archivers have reported. It is replicated, so that every node notices an archiver that has stopped, also after
/// a restart.
package struct ArchiveRecord: Equatable, Sendable {
    /// The size of a record without a backup.
    static let indexBytes: Int = 8

    /// The newest state that can be restored; 0 if the reports were withdrawn.
    package private(set) var index: LogIndex = 0
    package private(set) var backup: FullBackupReport?

    init() {}

    /// For a new cluster whose origin had an archiver. Any report of a backup replaces it.
    init(unarchivedSince time: UnixTime) {
        backup = FullBackupReport(index: 0, time: time, nextDue: nil)
    }

    /// When the cluster began, if it has inherited the need for an archiver, and none has reported yet.
    package var unarchivedSince: UnixTime? { index == 0 && backup?.index == 0 ? backup?.time : nil }

    /// Reports may be repeated, and several archivers may overtake each other, so the highest indexes win.
    ///
    /// - Parameter entry: the index of the report itself.
    mutating func add(through: LogIndex, _ reported: FullBackupReport?, in entry: LogIndex) {
        index = max(index, min(through, entry))
        guard var reported else { return }
        reported.index = min(reported.index, entry)
        if let backup, backup.index > reported.index { return }
        backup = reported
    }

    var bytes: [UInt8] {
        var buffer = ByteBuffer(integer: index.rawValue)
        backup?.write(into: &buffer)
        return Array(buffer.readableBytesView)
    }

    /// Returns nil if the encoding is invalid.
    package init?(_ bytes: some Collection<UInt8>) {
        var buffer = ByteBuffer(bytes: bytes)
        guard let index: LogIndex = buffer.readInteger(), index <= WireLimits.maxIndex else { return nil }
        self.index = index
        guard buffer.readableBytes > 0 else { return }
        backup = try? FullBackupReport(from: &buffer)
        guard backup != nil, buffer.readableBytes == 0 else { return nil }
    }
}
