import Glibc
import Synchronization

/// The memory of one memtable.
struct Arena: Sendable {
    static let hugePageBytes: Int = 2 << 20

    private let address: UInt
    let capacity: Int
    /// Whether an earlier memtable has made its pages resident.
    private(set) var isReused: Bool = false

    /// The kernel allocates pages only as they are written.
    init(capacity: Int) {
        let alignment = capacity < Self.hugePageBytes ? Int(getpagesize()) : Self.hugePageBytes
        address = UInt(bitPattern: UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: alignment))
        self.capacity = capacity
        // Huge pages save TLB misses, because searches jump all over the arena.
        madvise(base, capacity, MADV_HUGEPAGE)
    }

    var base: UnsafeMutableRawPointer { UnsafeMutableRawPointer(bitPattern: address)! }

    /// The last page may be shared with other data.
    private var wholePageBytes: Int { capacity - capacity % Int(getpagesize()) }

    /// Until a page is written again, the kernel may take it if memory is short.
    mutating func prepareForReuse() {
        madvise(base, wholePageBytes, MADV_FREE)
        isReused = true
    }

    func deallocate() {
        // glibc may keep a freed arena in its heap, and yet not reuse it for the next aligned allocation.
        madvise(base, wholePageBytes, MADV_DONTNEED)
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
    ///   - maxArenas: no spare is kept while this many are in use.
    package init(arenaBytes: Int, maxArenas: Int) {
        self.arenaBytes = arenaBytes
        self.maxArenas = maxArenas
    }

    deinit {
        state.withLock { $0.spare?.deallocate() }
    }

    func take(capacity: Int) -> Arena {
        let spare: Arena? = state.withLock { state in
            state.inUse += 1
            return state.spare.take()
        }
        if let spare, spare.capacity == capacity { return spare }
        spare?.deallocate()
        return Arena(capacity: capacity)
    }

    /// An arena that was mostly empty is freed, since its successor will probably not need the pages either.
    func giveBack(_ arena: Arena, usedBytes: Int) {
        let isReusable = arena.capacity == arenaBytes && usedBytes > arenaBytes / 2
        var arena = arena
        if isReusable { arena.prepareForReuse() }
        let excess: Arena? = state.withLock { state in
            state.inUse -= 1
            guard isReusable, state.inUse < maxArenas else { return arena }
            return exchange(&state.spare, with: arena)
        }
        excess?.deallocate()
    }
}
