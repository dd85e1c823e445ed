import NIOCore
import Testing
import VikWire

@Suite struct CleanupEntryTests {
    @Test func everyTruncationIsRejected() throws {
        let entry = CleanupEntry([.init(first: [1, 2], last: [1, 2]), .init(first: [3], last: [3, 0])])
        let encoded = entry.encoded()
        #expect(try CleanupEntry(from: encoded) == entry)
        for count in 0..<encoded.readableBytes {
            #expect(throws: WireError.self) { try CleanupEntry(from: encoded.getSlice(at: 0, length: count)!) }
        }
    }

    @Test(
        arguments: [
            [], [.init(first: [], last: [1])], [.init(first: [2], last: [1])],
            [.init(first: [1], last: [UInt8](repeating: 2, count: 4_107))],
            Array(repeating: .init(first: [1], last: [1]), count: 1_001),
        ] as [[CleanupEntry.RecordRange]])
    func emptyReversedAndOversizedRangesAreRejected(ranges: [CleanupEntry.RecordRange]) {
        #expect(throws: WireError.self) { try CleanupEntry(from: CleanupEntry(ranges).encoded()) }
    }
}
