import NIOCore
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

package let logDirectory = "/wal"

package func openLog(
    _ fileSystem: any FileSystem, segmentBytes: Int = 4096
) throws(StorageError) -> (store: LogStore, recovered: OpenedLog) {
    let (store, recovered) = try LogStore.open(
        directory: logDirectory, fileSystem: fileSystem, options: LogOptions(segmentBytes: segmentBytes))
    return (store, recovered)
}

/// A command entry whose payload depends on its index.
package func logEntry(_ index: LogIndex, term: Term = 1, bytes: Int = 40) -> Entry {
    Entry(
        index: index, term: term, kind: .command,
        payload: ByteBuffer(repeating: UInt8(truncatingIfNeeded: index.rawValue), count: bytes))
}
