import NIOCore
import VikPlatform
import VikWire

/// Writes the records of a snapshot into new tables, which no manifest lists before ``Engine/install(_:at:)``. If the
/// node crashes first, the next startup removes them.
///
/// Runs at the same time as flushes and merges, with which it shares only the file number counter. Needs memory for one
/// chunk and one ``TableWriter``.
///
/// `@unchecked Sendable`: passed between threads, but used by one at a time.
package final class SnapshotWriter: @unchecked Sendable {
    private enum Phase {
        case writing
        case failed(SnapshotError)
        /// Abandoned or installed.
        case closed
    }

    private var contents: SnapshotRecords
    private var tables: MultiTableWriter
    private var phase = Phase.writing

    /// The applied index of the state being received.
    package var index: LogIndex { contents.index }
    /// Records received so far.
    package var records: UInt64 { contents.count }
    /// The payload of the cluster's configuration, once its record has been received.
    package var configuration: [UInt8]? { contents.configuration }

    init(index: LogIndex, _ tables: MultiTableWriter) {
        contents = SnapshotRecords(of: index)
        self.tables = tables
    }

    deinit {
        if case .writing = phase { tables.abandon() }
    }

    /// Adds a chunk of whole records. May block.
    ///
    /// - Throws: ``SnapshotError/malformed(_:)`` if these are not the next records of a snapshot, and
    ///   ``SnapshotError/storage(_:)`` if a table cannot be written. The tables are removed, and every further call
    ///   throws the same error.
    package func append(_ chunk: ByteBuffer) throws(SnapshotError) {
        switch phase {
        case .writing: break
        case .failed(let error): throw error
        case .closed: preconditionFailure("nothing follows the end of a snapshot")
        }
        let outcome: Result<Void, SnapshotError> = chunk.withUnsafeReadableBytes { bytes in
            Result { () throws(SnapshotError) in try take(bytes) }
        }
        do throws(SnapshotError) {
            try outcome.get()
        } catch {
            fail(error)
            throw error
        }
    }

    /// Removes the tables. May block. Releasing the writer does the same.
    package func abandon() {
        tables.abandon()
        phase = .closed
    }

    /// Finishes the tables and returns them. Their contents are durable, but their directory entries are not yet.
    ///
    /// - Throws: ``StorageError`` if the last table cannot be written. All of them are removed.
    func finish() throws(StorageError) -> [TableMetadata] {
        guard case .writing = phase else { preconditionFailure("a whole snapshot is installed, and only once") }
        do throws(StorageError) {
            let finished = try tables.finish()
            phase = .closed
            return finished
        } catch {
            fail(.storage(error))
            throw error
        }
    }

    private func fail(_ error: SnapshotError) {
        tables.abandon()
        phase = .failed(error)
    }

    private func take(_ chunk: UnsafeRawBufferPointer) throws(SnapshotError) {
        try contents.forEach(in: chunk) { key, value throws(SnapshotError) in
            do throws(StorageError) {
                try tables.add(key, value)
            } catch {
                throw .storage(error)
            }
        }
    }
}
