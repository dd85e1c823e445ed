import NIOCore
import VikPlatform
import VikWire

/// Reads a whole table and verifies that its layout, index, filter, key order and properties are consistent with each
/// other and with the manifest.
struct TableInspection {
    /// The properties as computed from the data blocks.
    private(set) var counted = TableProperties()
    private(set) var blocks = 0

    private let file: TableFile
    private let metadata: TableMetadata?
    /// The last log entry that tables may hold; nil if that is unknown.
    private let newest: LogIndex?
    /// Whether it may have several versions of a key.
    private let isHistory: Bool
    private var smallest: [UInt8] = []
    /// The last key read, and the last one read from the index.
    private var lastKey: [UInt8] = []
    private var lastBound: [UInt8] = []

    init(_ file: TableFile, metadata: TableMetadata?, newest: LogIndex?, isHistory: Bool) {
        self.isHistory = isHistory
        self.file = file
        self.metadata = metadata
        self.newest = newest
    }

    /// Verifies the table. After a damaged block it continues with the next one.
    mutating func run(_ findings: inout Findings, _ progress: InspectionProgress) {
        let before = findings.problems.count
        var read: UInt64 = 0
        defer { progress.add(file.bytes - read) }
        let properties = findings.attempt { () throws(StorageError) in
            try file.properties(expecting: metadata)
        }
        let filter = findings.attempt { () throws(StorageError) in try filterBlock() }
        var isWhole = true
        do throws(StorageError) {
            let index = try file.block(file.footer.index, .index)
            var end: UInt64 = 0
            var entry = BlockCursor()
            entry.open(index)
            entry.seekToFirst()
            guard entry.isValid else { throw index.damaged("the index is empty") }
            while entry.isValid {
                let handle = try file.dataHandle(entry.value)
                guard handle.offset == end else { throw gap(from: end, to: handle.offset) }
                end = handle.end
                do throws(StorageError) {
                    try checkBlock(try file.block(handle, .data), upTo: entry.key, filter, index)
                } catch {
                    isWhole = false
                    findings.add(error)
                }
                lastBound = [UInt8](entry.key)
                blocks += 1
                progress.add(handle.end - handle.offset)
                read = min(handle.end, file.bytes)
                entry.next()
            }
            for handle in [file.footer.filter, file.footer.properties, file.footer.index] {
                guard handle.offset == end else { throw gap(from: end, to: handle.offset) }
                end = handle.end
            }
            let footer = file.bytes - UInt64(TableFooter.encodedBytes)
            guard footer == end else { throw gap(from: end, to: footer) }
        } catch {
            isWhole = false
            findings.add(error)
        }
        guard isWhole, findings.problems.count == before, let properties else { return }
        findings.attempt { () throws(StorageError) in try checkSums(properties) }
    }

    private func corrupt(_ offset: UInt64, _ reason: String) -> StorageError {
        .corrupt(path: file.path, offset: offset, reason: reason)
    }

    private func gap(from end: UInt64, to offset: UInt64) -> StorageError {
        corrupt(min(end, offset), "a block ends at \(end), but the next one is listed at \(offset)")
    }

    private func filterBlock() throws(StorageError) -> Block {
        let filter = try file.block(file.footer.filter, .filter)
        guard !filter.bytes.isEmpty, filter.bytes.count % BloomFilter.lineBytes == 0 else {
            throw filter.damaged("a filter of \(filter.bytes.count) bytes is not made of whole lines")
        }
        return filter
    }

    /// - Parameter bound: the key of the block's entry in the index.
    private mutating func checkBlock(
        _ block: Block, upTo bound: UnsafeRawBufferPointer, _ filter: Block?, _ index: Block
    ) throws(StorageError) {
        var cursor = BlockCursor()
        cursor.open(block)
        cursor.seekToFirst()
        guard cursor.isValid else { throw block.damaged("a block without a key") }
        var search = BlockCursor()
        search.open(block)
        let isInOrder = lastBound.withUnsafeBytes { $0.isEmpty || InternalKey.compare($0, cursor.key) < 0 }
        guard isInOrder else {
            throw block.damaged("its first key is not after the previous block's index key")
        }
        while cursor.isValid {
            try checkKey(cursor.key, cursor.value, block)
            if let filter {
                let hash = Hash64.hash(InternalKey.stem(cursor.key))
                guard BloomFilter.mayContain(hash, in: filter.bytes) else {
                    throw filter.damaged("the filter is missing a key of the block at offset \(block.offset)")
                }
            }
            // Readers find the key by searching the restarts.
            search.seek(cursor.key)
            guard search.isValid, search.value.baseAddress == cursor.value.baseAddress else {
                throw block.damaged("a search does not find a key that is in the block")
            }
            count(cursor.key, cursor.value)
            cursor.next()
        }
        let isWithin = lastKey.withUnsafeBytes { InternalKey.compare($0, bound) <= 0 }
        guard isWithin else {
            throw index.damaged("the index ends the block at offset \(block.offset) before that block's last key")
        }
    }

    private func checkKey(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, _ block: Block
    ) throws(StorageError) {
        let isInOrder = lastKey.withUnsafeBytes {
            $0.isEmpty || InternalKey.compareStems(InternalKey.stem($0), InternalKey.stem(key)) < 0
                || isHistory && InternalKey.compare($0, key) < 0
        }
        guard isInOrder else { throw block.damaged("its keys are not in ascending order") }
        let record: RecordFormat.Kind?
        do throws(KeyVersionValidation.Defect) {
            record = try KeyVersionValidation.validate(key, value, newest: newest ?? WireLimits.maxIndex)
        } catch {
            throw block.damaged(error.reason)
        }
        // The shared rules do not decode a configuration, because the readers of snapshots and backups do that.
        if record == .configuration, (try? Configuration(from: ByteBuffer(bytes: value))) == nil {
            throw block.damaged("the cluster's configuration is damaged")
        }
    }

    private mutating func count(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        counted.add(key, value)
        if smallest.isEmpty { smallest = [UInt8](key) }
        lastKey.removeAll(keepingCapacity: true)
        lastKey.append(contentsOf: key)
    }

    /// Compares the computed totals with the properties and the manifest.
    private func checkSums(_ properties: TableProperties) throws(StorageError) {
        guard counted == properties else {
            throw corrupt(file.footer.properties.offset, "the properties do not match the keys in the table")
        }
        guard let metadata else { return }
        guard smallest == metadata.smallest, lastKey == metadata.largest else {
            throw corrupt(0, "its first and last keys do not match the manifest")
        }
    }
}
