import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// What a node remembers about its checks, in a file of the log's directory. Nothing depends on that file, so one that
/// cannot be read counts as missing. The layout is in docs/storage-format.md.
package struct CheckRecord: Equatable, Sendable {
    package var store: StoreID
    package var cluster: ClusterID
    /// When the last check ended, or else when the record was created. The next one is due an interval later.
    package var endedAt: UnixTime
    /// The same for the last check that skipped nothing.
    package var completedAt: UnixTime
    package var hasCompleted: Bool = false
    package var results = CheckResults()

    package static let fileName: String = "last-check"
    private static let magic: UInt64 = 0x56_69_6b_44_42_63_68_6b  // "VikDBchk"
    private static let version: UInt32 = 1
    private static let maxBytes: Int = 16 << 10

    package init(store: StoreID, cluster: ClusterID, createdAt time: UnixTime) {
        self.store = store
        self.cluster = cluster
        endedAt = time
        completedAt = time
    }

    /// What still holds after a restart; nil if the record was copied from another store.
    func resumed(by store: StoreID, in cluster: ClusterID) -> CheckRecord? {
        guard store == self.store else { return nil }
        var record = self
        record.results.run?.skip(because: "it was restarted")
        // A recovery keeps the files, but begins another log.
        if cluster != self.cluster {
            record.results.run = nil
            record.results.digest = nil
        }
        return record
    }

    /// Remembers the damage that is stopping a node, which may well start again and look healthy.
    package static func noteFailure(
        _ failure: StorageError, in directory: String, at time: UnixTime, _ fileSystem: any FileSystem
    ) {
        guard let damage = FileDamage(failure), let store = try? LockedStore.stored(in: directory, fileSystem) else {
            return
        }
        let stored = read(in: directory, fileSystem).flatMap { $0.store == store ? $0 : nil }
        var record = stored ?? CheckRecord(store: store, cluster: .zero, createdAt: time)
        record.results.add(damage)
        try? record.write(in: directory, fileSystem)
    }

    // MARK: The file

    package static func read(in directory: String, _ fileSystem: any FileSystem) -> CheckRecord? {
        let path = directory + "/" + fileName
        guard let bytes = try? fileSystem.open(path, .read).bytes(at: 0, count: maxBytes) else { return nil }
        return CheckRecord(decoding: bytes)
    }

    package func write(in directory: String, _ fileSystem: any FileSystem) throws(StorageError) {
        try fileSystem.replace(directory + "/" + Self.fileName, with: encoded())
    }

    package func encoded() -> ByteBuffer {
        var bytes = ByteBuffer()
        bytes.writeMultipleIntegers(Self.magic, Self.version, store.high, store.low, cluster.high, cluster.low)
        bytes.writeMultipleIntegers(endedAt.seconds, completedAt.seconds, hasCompleted ? UInt8(1) : 0)
        results.write(into: &bytes)
        bytes.writeInteger(Checksum.crc32(bytes))
        return bytes
    }

    package init?(decoding bytes: ByteBuffer) {
        var bytes = bytes
        guard var body = bytes.readSlice(length: max(0, bytes.readableBytes - 4)),
            bytes.readInteger() == Checksum.crc32(body),
            let header = body.readMultipleIntegers(as: (UInt64, UInt32).self), header == (Self.magic, Self.version),
            let store = body.readMultipleIntegers(as: (UInt64, UInt64).self),
            let cluster = body.readMultipleIntegers(as: (UInt64, UInt64).self),
            let (ended, completed, flag) = body.readMultipleIntegers(as: (UInt64, UInt64, UInt8).self),
            let results = try? CheckResults(from: &body)
        else { return nil }
        self.store = StoreID(high: store.0, low: store.1)
        self.cluster = ClusterID(high: cluster.0, low: cluster.1)
        self.results = results
        endedAt = UnixTime(seconds: ended)
        completedAt = UnixTime(seconds: completed)
        hasCompleted = flag == 1
    }
}
