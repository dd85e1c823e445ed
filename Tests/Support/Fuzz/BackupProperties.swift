import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// Backup files, and the snapshot records in them.
enum BackupProperties {
    /// Higher than the index of any sample's records.
    private static let index: LogIndex = 1_000
    private static let configurationKey: [UInt8] = Array("configuration".utf8)

    static func all() throws -> [FuzzProperty] {
        let files: [[UInt8]] = try (Fixtures.files(in: "backup-1") + Fixtures.files(in: "archive-2"))
            .filter { $0.path.hasSuffix(".vik") }.map(\.bytes)
        let records: [[UInt8]] = try files.map { file in
            var reader = try reader(of: ByteBuffer(bytes: file))
            var records: [UInt8] = []
            while let chunk = try reader.next() { records += chunk.readableBytesView }
            return records
        }
        return [framing(files), restoration(records), snapshotChunk]
    }

    /// A backup is read in the same way however its bytes arrive, and one that can be read can be restored.
    private static func framing(_ samples: [[UInt8]]) -> FuzzProperty {
        FuzzProperty("backup file", samples: samples, runs: 2_000, rejection: BackupError.self) { input in
            var repair = ChecksumRepair(input)
            repair.backup()
            var random = SplitMix64(input: input)
            let pieceBytes = Int.random(in: 1...2_000, using: &random)
            let whole = Result { () throws(BackupError) in try countKeys(in: repair.file, pieceBytes: .max) }
            let inPieces = Result { () throws(BackupError) in try countKeys(in: repair.file, pieceBytes: pieceBytes) }
            try #require(whole == inPieces)
            let disk = MemoryFileSystem()
            try disk.store(repair.file, at: "/backup.vik")
            _ = try? FileDump.run("/backup.vik", fileSystem: disk, limits: FileDump.Limits(items: nil, bytes: 20)) {
                _ in
            }
            _ = try whole.get()
            try restore(repair.file)
        }
    }

    /// The input is the records of a backup. If it can be restored, the new store passes `vikdb check`.
    private static func restoration(_ samples: [[UInt8]]) -> FuzzProperty {
        FuzzProperty("restored records", samples: samples, runs: 1_000, rejection: BackupError.self) { input in
            try restore(try backup(of: ByteBuffer(bytes: input)))
        }
    }

    private static func restore(_ file: ByteBuffer) throws {
        let store = MemoryFileSystem()
        let place = BackupRestoration.Place(
            logDirectory: StoreExercise.logDirectory, tableDirectory: StoreExercise.tableDirectory)
        let restoration = BackupRestoration(
            [place], fileSystem: store, logOptions: StoreExercise.logOptions,
            engineOptions: StoreExercise.engineOptions
        ) { _, _ in }
        var random = SplitMix64(input: Array(readableBytesOf: file))
        do throws(BackupError) {
            _ = try restoration.run(at: UnixTime(seconds: 1_800_000_000), using: &random) { () throws(BackupError) in
                try reader(of: file)
            }
        } catch {
            guard case .storage(let cause) = error else { throw error }
            throw verdict(on: cause)
        }
        try #require(try StoreExercise.passesCheck(store))
        do throws(StorageError) {
            try StoreExercise.run(store)
        } catch {
            throw verdict(on: error)
        }
    }

    /// The disk is in memory, so the engine has rejected what the verification accepted. That is expected only of
    /// cluster records that disagree with each other.
    private static func verdict(on error: StorageError) -> any Error {
        if StoreExercise.isBeyondChecks(error) { return BackupError.storage(error) }
        return FuzzProperty.Violation(reason: "the verification missed that \(error)")
    }

    /// A follower accepts exactly the chunks that an independent decoder takes for a snapshot. That decoder knows only
    /// plain puts and the configuration.
    private static var snapshotChunk: FuzzProperty {
        let samples: [[UInt8]] = [
            TestRecord.chunk(
                TestRecord(space: 0, key: configurationKey, index: 3, value: [1, 2, 3]),
                TestRecord(key: [4, 5], index: 7, ordinal: 999, value: [4, 5])),
            TestRecord.chunk(TestRecord(key: [4, 6], index: 7, value: []), TestRecord(key: [5], index: 9, value: [6])),
        ].map(Array.init(readableBytesOf:))
        return FuzzProperty("snapshot chunk", samples: samples, runs: 2_000, rejection: SnapshotError.self) { input in
            let chunk = ByteBuffer(bytes: input)
            let records: [TestRecord]? = TestRecord.decode(chunk)
            let isSnapshot: Bool = records.map { TestRecord.isSnapshot($0, of: 9) } ?? false
            let writer: SnapshotWriter = try Engine.open().snapshotWriter(for: 9)
            do throws(SnapshotError) {
                try writer.append(chunk)
            } catch {
                try #require(!isSnapshot)
                throw error
            }
            let accepted: [TestRecord] = try #require(records)
            try #require(writer.records == UInt64(accepted.count))
            let isPlain: Bool = accepted.allSatisfy { $0.kind == 1 && ($0.space != 0 || $0.key == configurationKey) }
            if isPlain { try #require(isSnapshot) }
        }
    }

    /// A backup with one chunk, and with correct checksums and totals.
    private static func backup(of records: ByteBuffer) throws(BackupError) -> ByteBuffer {
        guard let count = TestRecord.decode(records)?.count, count > 0 else {
            throw .damaged(offset: 0, "its records cannot be counted")
        }
        let size: Int = records.readableBytes
        let checksum: UInt32 = Checksum.crc32(records)
        let offer = SnapshotOffer(term: 1, transfer: 1, index: index, indexTerm: 1, estimatedBytes: UInt64(size))
        let chunk = SnapshotChunk(
            term: 1, transfer: 1, sequence: 1, encoding: .stored, rawBytes: UInt32(size), rawChecksum: checksum,
            bytes: records)
        let end = SnapshotEnd(
            term: 1, transfer: 1, chunks: 1, records: UInt64(count), rawBytes: UInt64(size), checksum: checksum)
        var file = ByteBuffer()
        BackupHeader(clusterID: ClusterID(high: 1, low: 1), time: UnixTime(seconds: 1), isStale: false)
            .write(into: &file)
        FrameEncoder.write(.snapshotOffer(offer), into: &file)
        FrameEncoder.write(.snapshotChunk(chunk), into: &file)
        FrameEncoder.write(.snapshotEnd(end), into: &file)
        return file
    }

    private static func countKeys(in file: ByteBuffer, pieceBytes: Int) throws(BackupError) -> UInt64 {
        var reader = try reader(of: file, pieceBytes: pieceBytes)
        while try reader.next() != nil {}
        return reader.keyCount
    }

    private static func reader(of file: ByteBuffer, pieceBytes: Int = .max) throws(BackupError) -> BackupReader {
        var rest: ByteBuffer = file
        return try BackupReader { rest.readSlice(length: min(pieceBytes, rest.readableBytes)) ?? ByteBuffer() }
    }
}
