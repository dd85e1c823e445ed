import Synchronization
import VikPlatform
import VikWire

/// One finished table (an SSTable), whether its file is open or not. Immutable and safe on any thread.
///
/// The versions that reference a table keep it alive, and so do cursors. When the last of them releases a retired
/// table, the background lane removes its file.
///
/// `@unchecked Sendable`: the bytes of the two keys are never written after `init`.
final class Table: @unchecked Sendable {
    let metadata: TableMetadata
    /// The first and the last internal key, copied from the metadata so that searches compare them without retaining an
    /// array.
    let smallest: UnsafeRawBufferPointer
    let largest: UnsafeRawBufferPointer
    private let storage: TableStorage
    private let slot = TableCache.Slot()
    private let isRetired = Atomic<Bool>(false)

    /// Opens a finished table for a version, and completes its metadata from its properties.
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if the file is missing, or if its footer or properties
    ///   are damaged or contradict `metadata`.
    static func open(_ metadata: TableMetadata, in storage: TableStorage) throws(StorageError) -> Table {
        var metadata = metadata
        let properties = try storage.file(metadata).properties(expecting: metadata)
        metadata.tombstones = properties.tombstones
        metadata.tombstoneBytes = properties.tombstoneBytes(of: metadata.fileBytes)
        return Table(metadata, in: storage)
    }

    /// A table whose file has not been looked at.
    init(_ metadata: TableMetadata, in storage: TableStorage) {
        self.metadata = metadata
        smallest = Self.copy(metadata.smallest)
        largest = Self.copy(metadata.largest)
        self.storage = storage
    }

    deinit {
        smallest.deallocate()
        largest.deallocate()
        storage.tableCache.close(slot)
        if isRetired.load(ordering: .relaxed) { storage.obsolete.add(metadata.number) }
    }

    /// Whether `stem` is within the key range of this table.
    @inline(__always)
    func covers(_ stem: UnsafeRawBufferPointer) -> Bool {
        InternalKey.compareStems(InternalKey.stem(smallest), stem) <= 0
            && InternalKey.compareStems(stem, InternalKey.stem(largest)) <= 0
    }

    /// Marks the table as not being part of any later version.
    func retire() {
        isRetired.store(true, ordering: .relaxed)
    }

    /// Opens the table if it is not open. It stays open for as long as the caller keeps the reader.
    ///
    /// - Throws: ``StorageError`` if the file cannot be opened or is damaged.
    func reader(_ access: TableAccess) throws(StorageError) -> TableReader {
        try storage.reader(of: metadata, in: slot, access)
    }

    private static func copy(_ key: [UInt8]) -> UnsafeRawBufferPointer {
        let bytes = UnsafeMutableRawBufferPointer.allocate(byteCount: key.count, alignment: 1)
        bytes.copyBytes(from: key)
        return UnsafeRawBufferPointer(bytes)
    }
}
