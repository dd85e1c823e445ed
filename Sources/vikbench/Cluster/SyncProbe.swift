import NIOCore
import VikDB

/// Measures what one fdatasync costs on this disk. No commit can be faster.
enum SyncProbe {
    private static let blockBytes = 4_096
    private static let blocks = 256
    /// Enough for a median even on a slow disk.
    private static let duration = TimeAmount.seconds(3)

    /// The median time to write 4 KiB and call fdatasync. It overwrites existing blocks, so that no metadata has to be
    /// synced.
    static func medianTime(in directory: String) throws(StorageError) -> TimeAmount {
        let fileSystem = PosixFileSystem()
        let path = "\(directory)/sync-probe"
        let file = try fileSystem.open(path, .create)
        let block = ByteBuffer(repeating: 0xA5, count: blockBytes)
        for place in 0..<blocks { try file.write(block, at: UInt64(place * blockBytes)) }
        try file.sync()

        var samples: [Double] = []
        let deadline = NIODeadline.now() + duration
        for place in 0..<blocks where samples.isEmpty || NIODeadline.now() < deadline {
            let start = NIODeadline.now()
            try file.write(block, at: UInt64(place * blockBytes))
            try file.sync()
            samples.append((NIODeadline.now() - start).inSeconds)
        }
        try fileSystem.remove(path)
        return TimeAmount(seconds: median(samples))
    }
}
