import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Tables with valid checksums but inconsistent contents, which no engine writes. The check finds even inconsistencies
/// that no reader would notice.
struct TableCheckTests {
    enum Forgery: CaseIterable {
        case filterDenies, filterOfHalfALine, keysOutOfOrder, keyOfTheNextBlock, unknownKind, tombstoneWithValue
        case entryToCome, keyBehindItsIndexEntry, blocksSwapped, restartOfAnotherKey, otherProperties
        case unknownClusterRecord, impossibleOrdinal

        /// Changes the table; returns the expected finding and the block that it names.
        func apply(to table: inout TableBytes) -> (offset: Int, reason: String) {
            let blocks = table.dataBlocks
            let first = blocks[0]
            // An entry has 8 bytes of lengths; the first one of a block has its whole key.
            let keyEnd = first.offset + 8 + Int(table.integer(at: first.offset + 2) as UInt16)
            let second = keyEnd + Int(table.integer(at: first.offset + 4) as UInt32)
            let footer = table.bytes.count - TableBytes.footerBytes
            let index = table.block(at: footer)
            let filter = table.block(at: footer + 12)
            switch self {
            case .filterDenies:
                table.bytes.replaceSubrange(filter.contents, with: repeatElement(0, count: filter.length))
                table.seal(filter)
                return (filter.offset, "the filter is missing a key of the block at offset 0")
            case .filterOfHalfALine:
                // The rest of the block is a gap, which is found as well.
                table.set(UInt32(32), at: footer + 12 + 8)
                let short = table.block(at: footer + 12)
                table.bytes[short.offset + 32] = 3
                table.bytes[short.offset + 33] = 0
                table.seal(short)
                table.sealFooter()
                return (filter.offset, "a filter of 32 bytes is not made of whole lines")
            case .keysOutOfOrder:
                // Changes the second key, which shares a prefix with the first.
                table.bytes[second + 8] = 0
                table.seal(first)
                table.bytes.replaceSubrange(filter.contents, with: repeatElement(0xff, count: filter.length))
                table.seal(filter)
                return (0, "its keys are not in ascending order")
            case .keyOfTheNextBlock:
                table.bytes[blocks[1].offset + 8 + 1] = 0
                table.seal(blocks[1])
                return (blocks[1].offset, "its first key is not after the previous block's index key")
            case .unknownKind:
                table.bytes[keyEnd - 1] = 7
                table.seal(first)
                return (0, "a version of the unknown kind 7")
            case .tombstoneWithValue:
                table.bytes[keyEnd - 1] = 2
                table.seal(first)
                return (0, "a tombstone with a value")
            case .unknownClusterRecord:
                // A plain put in the space of cluster records, with a tag that none of them has.
                table.set(UInt16(0), at: first.offset + 8)
                table.bytes[keyEnd - 1] = 1
                table.seal(first)
                return (0, "a cluster record has an unknown key")
            case .impossibleOrdinal:
                table.set(UInt32(1_000), at: keyEnd - 5)
                table.seal(first)
                return (0, "a key was written by operation 1000 of its entry")
            case .entryToCome:
                table.set(UInt64(53), at: keyEnd - 13)
                table.seal(first)
                return (0, "a key was written by entry 53, which is not between 1 and 52")
            case .keyBehindItsIndexEntry:
                // The last index entry holds the last key, including its log index. Change that to a later log index.
                let last = index.offset + index.length - 4 * (blocks.count + 1) - 12 - 13
                table.set(UInt64(1 << 40), at: last)
                table.seal(index)
                return (
                    index.offset,
                    "the index ends the block at offset \(blocks.last!.offset) before that block's last key"
                )
            case .blocksSwapped:
                let handle = index.offset + 8 + Int(table.integer(at: index.offset + 2) as UInt16)
                table.set(UInt64(blocks[1].offset), at: handle)
                table.seal(index)
                return (0, "a block ends at 0, but the next one is listed at \(blocks[1].offset)")
            case .restartOfAnotherKey:
                // The only restart, now at the second key, which shares its first bytes.
                table.set(UInt32(second), at: first.offset + first.length - 8)
                table.seal(first)
                return (0, "a restart without a whole key")
            case .otherProperties:
                let properties = table.block(at: footer + 24)
                table.set((table.integer(at: properties.offset + 8) as UInt64) + 1, at: properties.offset + 8)
                table.seal(properties)
                return (properties.offset, "the properties do not match the keys in the table")
            }
        }
    }

    @Test(arguments: Forgery.allCases)
    func contradictionsAreFound(_ forgery: Forgery) throws {
        let fileSystem = try SmallStore().fileSystem
        var table = try TableBytes(in: SmallStore.tables, fileSystem)
        try #require(table.dataBlocks.count > 2)
        let (offset, reason) = forgery.apply(to: &table)
        try table.write(to: fileSystem)
        let report = try SmallStore.check(fileSystem)
        let expected = StorageError.corrupt(path: table.path, offset: UInt64(offset), reason: reason)
        #expect(report.problems.contains(expected), "\(report.problems)")
        #expect(report.problems.allSatisfy { $0.path == table.path })
    }

    @Test func checkReportsAConfigurationThatDoesNotDecode() throws {
        let fileSystem = try SmallStore().fileSystem
        let engine = try Engine.open(
            directory: SmallStore.tables, fileSystem: fileSystem, options: SmallStore.engineOptions())
        _ = try engine.apply([Entry(index: 53, term: 2, kind: .configuration, payload: ByteBuffer(bytes: [1, 2, 3]))])
        try engine.flush()

        let path = try TableBytes(in: SmallStore.tables, fileSystem).path
        let expected = StorageError.corrupt(path: path, offset: 0, reason: "the cluster's configuration is damaged")
        #expect(try SmallStore.check(fileSystem).problems.contains(expected))
    }
}
