import Glibc
import NIOCore

/// Builds the contents of data or index blocks, one after another; see ``Block``. Used by one job.
package struct BlockBuilder: ~Copyable {
    /// How many entries there are from one restart to the next.
    private let restartInterval: Int
    private var contents = ByteBuffer()
    private var restarts: [UInt32] = []
    private var sinceRestart = 0
    private let lastKeyStorage = UnsafeMutableRawPointer.allocate(byteCount: InternalKey.maxBytes, alignment: 8)
    private(set) var lastKey: UnsafeRawBufferPointer

    package init(restartInterval: Int) {
        self.restartInterval = restartInterval
        lastKey = UnsafeRawBufferPointer(start: lastKeyStorage, count: 0)
    }

    deinit {
        lastKeyStorage.deallocate()
    }

    var isEmpty: Bool { contents.readableBytes == 0 }

    /// Size of the block in bytes if it were finished now.
    var bytes: Int { contents.readableBytes + 4 * restarts.count + 4 }

    package mutating func add(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        var shared = 0
        if sinceRestart == restartInterval || restarts.isEmpty {
            restarts.append(UInt32(contents.readableBytes))
            sinceRestart = 0
        } else {
            shared = InternalKey.sharedBytes(
                key.baseAddress!, lastKey.baseAddress!, atMost: min(key.count, lastKey.count))
        }
        let header = EntryHeader(shared: shared, unshared: key.count - shared, valueLength: value.count)
        let count = EntryHeader.encodedBytes + header.unshared + value.count
        // Use a single write: reserving room for each field takes longer than copying a small value.
        contents.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { space in
            let entry = space.baseAddress!
            header.write(to: entry)
            memcpy(entry + EntryHeader.encodedBytes, key.baseAddress! + shared, header.unshared)
            if let source = value.baseAddress {
                memcpy(entry + EntryHeader.encodedBytes + header.unshared, source, value.count)
            }
            return count
        }
        sinceRestart += 1
        memcpy(lastKeyStorage + shared, key.baseAddress! + shared, key.count - shared)
        lastKey = UnsafeRawBufferPointer(start: lastKeyStorage, count: key.count)
    }

    /// Passes the finished contents to `body`, and begins the next block. `lastKey` is preserved.
    ///
    /// - Throws: any error thrown by `body`.
    package mutating func finish<E: Error>(_ body: (ByteBuffer) throws(E) -> Void) throws(E) {
        for restart in restarts { contents.writeInteger(restart) }
        contents.writeInteger(UInt32(restarts.count))
        try body(contents)
        contents.clear()
        restarts.removeAll(keepingCapacity: true)
        sinceRestart = 0
    }
}

extension Block {
    /// The entries that were added to `builder`, of which there must be at least one.
    convenience init(_ builder: inout BlockBuilder, path: String, offset: UInt64) {
        var contents: [UInt8] = []
        builder.finish { contents = Array(buffer: $0) }
        self.init(copying: contents, path: path, offset: offset)
        locateRestarts()
    }
}
