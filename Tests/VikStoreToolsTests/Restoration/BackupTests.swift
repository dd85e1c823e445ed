import Foundation
import NIOCore
import Testing
import VikPlatform
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// The contents of backup files, and the detection of damaged ones.
@Suite struct BackupTests {
    @Test(arguments: [1, 47, 1_000, 1 << 20]) func whatItHolds(pieceBytes: Int) throws {
        let source = try LastMember()
        var reader = try LastMember.reader(source.backup, pieceBytes: pieceBytes)
        #expect(reader.header == BackupHeader(clusterID: LastMember.clusterID, time: 1_800_000_000, isStale: false))
        #expect(reader.offer.index == LogIndex(LastMember.committed))
        var values: [[UInt8]: [UInt8]] = [:]
        while try reader.next({ key, value, _ in values[Array(key)] = Array(value) }) != nil {}
        #expect(values == (try source.backedUp).values.mapValues(\.bytes))
        #expect(reader.keyCount == UInt64(values.count) && reader.configuration?.members.count == 3)
        #expect(reader.bytesRead == UInt64(source.backup.count))
    }

    /// A backup from the first build that supported them. Every later build must be able to restore it.
    @Test func theFixture() throws {
        let path = Fixtures.folder("backup-1").appending(path: "small.vik").path
        let bytes = try PosixFileSystem().open(path, .read).bytes(at: 0, count: 1 << 20)
        var reader = try LastMember.reader(Array(bytes.readableBytesView))
        var values: [String: String] = [:]
        while try reader.next({ key, value, _ in
            values[String(decoding: key, as: UTF8.self)] = String(decoding: value, as: UTF8.self)
        }) != nil {}
        let large = String(repeating: "a", count: 20_000)
        #expect(values == ["plain": "a plain value", "conditional": "two", "empty": "", "large": large])
        var lines: [String] = []
        let limits = FileDump.Limits(items: 2, bytes: 20)
        #expect(try FileDump.run(path, fileSystem: PosixFileSystem(), limits: limits) { lines.append($0) })
        #expect(lines[0].hasPrefix("backup, format 1, of cluster bc53f93f3fbcedbd21ffd5da69c2bdf5"))
        #expect(lines.contains(#"  "conditional" "two""#) && lines.contains("… and 2 more keys"), "\(lines)")
    }

    @Test func everyFlippedByteIsFound() throws {
        let backup = try LastMember().backup
        for offset in backup.indices {
            for mask in [1, 0x80] as [UInt8] {
                var damaged = backup
                damaged[offset] ^= mask
                #expect(throws: BackupError.self, "byte \(offset)") { try LastMember.verify(damaged) }
            }
        }
    }

    @Test func backupWithAnImpossibleTimeIsDamaged() throws {
        var header = ByteBuffer()
        BackupHeader(clusterID: LastMember.clusterID, time: UnixTime.latest.adding(.seconds(1)), isStale: false)
            .write(into: &header)
        let backup = Array(header.readableBytesView) + (try LastMember().backup.dropFirst(BackupHeader.byteCount))
        let error = #expect(throws: BackupError.self) { try LastMember.verify(backup) }
        #expect(error?.description.contains("after the year 9999") == true)
    }

    @Test func everyCutIsFound() throws {
        let backup = try LastMember().backup
        for count in backup.indices {
            #expect(throws: BackupError.self, "\(count) bytes") { try LastMember.verify(Array(backup[..<count])) }
        }
        #expect(throws: BackupError.self) { try LastMember.verify(backup + [0]) }
    }

    /// Every frame is intact, but one is missing or duplicated.
    @Test func everyMissingPartIsFound() throws {
        let backup = try LastMember().backup
        var frames: [Range<Int>] = []
        var start = BackupHeader.byteCount
        while start < backup.count {
            let length = backup[start..<start + 4].reduce(0) { $0 << 8 | Int($1) }
            frames.append(start..<start + Frame.headerBytes + length)
            start = frames.last!.upperBound
        }
        #expect(frames.count > 4)
        for frame in frames {
            let without = Array(backup[..<frame.lowerBound] + backup[frame.upperBound...])
            #expect(throws: BackupError.self, "without \(frame)") { try LastMember.verify(without) }
            let twice = Array(backup[..<frame.upperBound] + backup[frame.lowerBound...])
            #expect(throws: BackupError.self, "\(frame) twice") { try LastMember.verify(twice) }
        }
    }

    /// Splices parts of two intact backups.
    @Test func splicedBackups() throws {
        let one = try LastMember().backup
        let other = try LastMember(salt: 2).backup
        for cut in stride(from: 48, to: min(one.count, other.count), by: 1) {
            let spliced = Array(one[..<cut]) + other[cut...]
            guard spliced != one, spliced != other else { continue }
            #expect(throws: BackupError.self, "cut at \(cut)") { try LastMember.verify(spliced) }
        }
    }
}
