import NIOCore
import Testing
import VikGateway

/// A connection's receive buffers, used the way its channel uses them.
@Suite struct ReceiveBuffersTests {
    private var pool = NIOPooledRecvBufferAllocator(capacity: 1, recvAllocator: ReceiveBuffers())

    /// Reads as much of `available` as fits.
    ///
    /// - Returns: the size of the buffer, and whether the channel keeps it.
    private mutating func read(_ available: Int) -> (capacity: Int, isKept: Bool) {
        var (buffer, count) = pool.buffer(allocator: ByteBufferAllocator()) { buffer in
            buffer.writeRepeatingByte(7, count: min(available, buffer.writableBytes))
        }
        pool.record(actualReadBytes: count)
        let isOurs = buffer.modifyIfUniquelyOwned { _ in true } ?? false
        return (buffer.storageCapacity, !isOurs)
    }

    @Test mutating func onlyTheSmallestReceiveBufferIsRetained() {
        let first = read(100)
        #expect(first == (2_048, true))
        var sizes: Set<Int> = []
        for _ in 0..<10 {
            let (capacity, isKept) = read(.max)
            sizes.insert(capacity)
            #expect(isKept == (capacity == 2_048))
        }
        #expect(sizes.max() == 65_536)
        // The client goes back to sending small amounts.
        for _ in 0..<20 { _ = read(100) }
        let last = read(100)
        #expect(last == (2_048, true))
    }
}
