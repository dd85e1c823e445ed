import Synchronization
import VikPlatform
import VikWire

/// What stays in memory of a table's Bloom filter, from its first read until it is deleted. Safe on any thread.
///
/// It is either whole or divided into partitions, which are read from the file when needed. The file has a single
/// checksum for the filter, so those of the partitions are computed here, once that has been verified.
final class TableFilter: Sendable {
    private static let checksumBytes: Int = 4
    /// After this many searches that disagree with the ones before, ``isWorthReading`` has changed its answer.
    private static let maxHitLead: Int = 4

    private let memory: IndexMemory
    /// Nil if it is partitioned.
    private let whole: Block?
    private let checksums: [UInt32]
    private let partitionBytes: Int
    /// By how many the recent searches that found their key outnumber those that did not.
    private let hitLead: Atomic<Int> = Atomic(0)

    /// Reads and verifies the filter.
    ///
    /// - Throws: ``StorageError`` if it cannot be read or is damaged.
    init(_ file: TableFile, in memory: IndexMemory) throws(StorageError) {
        let filter = try file.block(file.footer.filter, .filter)
        defer { extendLifetime(filter) }
        // A partition holds whole lines, so that a search reads only one.
        let step = memory.partitionBytes / BloomFilter.lineBytes * BloomFilter.lineBytes
        self.memory = memory
        partitionBytes = step
        let isIndivisible = memory.isIndivisible(filter, storedAt: file.footer.filter)
        if isIndivisible { memory.count(filter.bytes.count) }
        if isIndivisible || memory.reserve(filterBytes: filter.bytes.count) {
            whole = filter
            checksums = []
        } else {
            whole = nil
            checksums = stride(from: 0, to: filter.bytes.count, by: step).map {
                Checksum.crc32(UnsafeRawBufferPointer(rebasing: filter.bytes[$0...].prefix(step)))
            }
            memory.count(checksums.count * Self.checksumBytes)
        }
    }

    deinit {
        let residentBytes: Int = whole?.bytes.count ?? (checksums.count * Self.checksumBytes)
        memory.count(-residentBytes)
    }

    /// False if the table certainly has no version of the key with this hash.
    @inline(__always)
    func mayContain(hash: UInt64, in file: @autoclosure () -> TableFile, _ access: TableAccess) throws(StorageError)
        -> Bool
    {
        if let whole { return BloomFilter.mayContain(hash, in: whole.bytes) }
        return try partitionMayContain(hash: hash, in: file(), access)
    }

    private func partitionMayContain(hash: UInt64, in file: TableFile, _ access: TableAccess) throws(StorageError)
        -> Bool
    {
        let handle = file.footer.filter
        let line = BloomFilter.lineOffset(of: hash, filterBytes: Int(handle.length))
        let number = line / partitionBytes
        let start = number * partitionBytes
        let range = BlockHandle(
            offset: handle.offset + UInt64(start), length: UInt32(min(partitionBytes, Int(handle.length) - start)))
        let partition = try memory.partition(range, checksum: checksums[number], of: file, access) { $0 }
        defer { extendLifetime(partition) }
        return BloomFilter.mayContain(hash, in: partition.bytes, lineAt: line - start)
    }

    /// Whether a search should ask the filter first. A partition costs a read, which is wasted if the key is there.
    var isWorthReading: Bool { hitLead.load(ordering: .relaxed) <= 0 }

    /// Records the result of a search. Threads may overwrite each other's, which at worst costs a read.
    @inline(__always)
    func recordSearch(foundKey: Bool) {
        guard whole == nil else { return }
        let lead = hitLead.load(ordering: .relaxed) + (foundKey ? 1 : -1)
        if abs(lead) <= Self.maxHitLead { hitLead.store(lead, ordering: .relaxed) }
    }
}
