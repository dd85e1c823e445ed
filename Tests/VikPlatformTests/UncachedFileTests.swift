import NIOCore
import Testing
import VikPlatform
import VikTestSupport
import VikWire

@Suite struct UncachedFileTests {
    @Test(arguments: [0, 1, 4_096, 65_536, 700_001]) func readsOfAnyRangeMatchWhatWasWritten(size: Int) throws {
        var random = SplitMix64(seed: UInt64(size))
        let bytes = (0..<size).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 9) }
        try withTemporaryDirectory { directory in
            // It is not synced, as the end of a live segment may not be.
            try PosixFileSystem().open(directory + "/file", .create).write(ByteBuffer(bytes: bytes), at: 0)
            let file = try PosixFileSystem().uncached.open(directory + "/file", .read)
            for _ in 0..<20 {
                let offset = Int.random(in: 0...size + 10, using: &random)
                let count = Int.random(in: 0...300_000, using: &random)
                let expected = ByteBuffer(bytes: bytes.dropFirst(offset).prefix(count))
                #expect(try file.bytes(at: UInt64(offset), count: count) == expected)
            }
        }
    }
}
