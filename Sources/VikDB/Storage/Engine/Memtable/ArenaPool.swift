import Glibc
import Synchronization

/// The memory of one memtable.
struct Arena: Sendable {
    static let hugePageBytes: Int = 2 << 20

    private let address: UInt
    let capacity: Int

    /// The kernel allocates pages only as they are written.
    init(capacity: Int) {
        let alignment = capacity < Self.hugePageBytes ? Int(getpagesize()) : Self.hugePageBytes
        address = UInt(bitPattern: UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: alignment))
        self.capacity = capacity
        // Huge pages save TLB misses, because searches jump all over the arena.
        madvise(base, capacity, MADV_HUGEPAGE)
    }

    var base: UnsafeMutableRawPointer { UnsafeMutableRawPointer(bitPattern: address)! }

    /// Leaves out partial pages, which hold other data too.
    func releasePages(in range: Range<Int>) {
        let pageBytes = Int(getpagesize())
        let start = (range.lowerBound + pageBytes - 1) / pageBytes * pageBytes
        let end = range.upperBound / pageBytes * pageBytes
        // Never MADV_FREE: under NUMA balancing, some kernels then discard huge pages that were written again.
        if start < end { madvise(base + start, end - start, MADV_DONTNEED) }
    }

    func deallocate() {
        // glibc may keep a freed arena in its heap, and yet not reuse it for the next aligned allocation.
        releasePages(in: 0..<capacity)
        base.deallocate()
    }
}

/// Keeps the arena of a flushed memtable for the next one. Safe on any thread.
///
/// A virtual machine with free page reporting hands freed memory to its host, which can stall the log's syncs for tens
/// of milliseconds per memtable. Reuse also saves faulting the pages in again.
package final class ArenaPool: Sendable {
    private struct State {
        var spare: Arena?
        var inUse: Int = 0
    }

    private let arenaBytes: Int
    private let maxArenas: Int
    private let state = Mutex(State())

    /// - Parameters:
    ///   - arenaBytes: the only capacity that is reused.
    ///   - maxArenas: no spare is kept while this many are in use, so the spare adds nothing to the peak.
    package init(arenaBytes: Int, maxArenas: Int) {
        self.arenaBytes = arenaBytes
        self.maxArenas = maxArenas
    }

    deinit {
        state.withLock { $0.spare?.deallocate() }
    }

    package var hasSpare: Bool { state.withLock { $0.spare != nil } }

    func take(capacity: Int) -> Arena {
        let spare: Arena? = state.withLock { state in
            state.inUse += 1
            return state.spare.take()
        }
        if let spare, spare.capacity == capacity { return spare }
        spare?.deallocate()
        return Arena(capacity: capacity)
    }

    /// An arena that was not filled is freed, since its successor will probably not need the pages either.
    func giveBack(_ arena: Arena, wasFilled: Bool) {
        let isReusable = arena.capacity == arenaBytes && wasFilled
        let excess: Arena? = state.withLock { state in
            state.inUse -= 1
            guard isReusable, state.inUse < maxArenas else { return arena }
            return exchange(&state.spare, with: arena)
        }
        excess?.deallocate()
    }
}
