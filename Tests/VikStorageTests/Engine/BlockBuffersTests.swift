import Testing
import VikStorage

@Suite struct BlockBuffersTests {
    @Test func bufferFitsItsBlockWithLittleWasteAndSparesStayWithinTheirLimit() {
        let buffers = BlockBuffers(maxSpareBytes: 100_000)
        for count in Array(0...5_000) + [65_535, 65_536, 65_537, 5 << 20] {
            let buffer = buffers.take(count)
            #expect((count...count + count / 32 + 1).contains(buffer.count))
            buffers.giveBack(buffer)
            #expect(buffers.spareBytes <= 100_000)
        }
    }

    @Test func spareGoesToOneBlockOfASimilarSize() {
        let buffers = BlockBuffers(maxSpareBytes: 100_000)
        let spare = buffers.take(4_100)
        buffers.giveBack(spare)
        #expect(buffers.spareBytes == spare.count)
        let taken = [8_200, 4_200, 4_200].map(buffers.take)
        #expect(taken.map { $0.baseAddress == spare.baseAddress } == [false, true, false])
        for buffer in taken { buffers.giveBack(buffer) }
    }
}
