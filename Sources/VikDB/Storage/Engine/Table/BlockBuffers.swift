import Synchronization

/// Passes the memory of dropped blocks on to new ones. Safe on any thread.
///
/// glibc reuses freed memory only in the arena that it came from. When another thread takes over the reading, its arena
/// would grow by the size of the cache while the first one's stayed resident.
package final class BlockBuffers: Sendable {
    private struct Spares {
        /// Addresses, by size class.
        var lists: [[UInt]] = Array(repeating: [], count: Int.bitWidth << BlockBuffers.classBits)
        var bytes: Int = 0
    }

    package static let shared = BlockBuffers(maxSpareBytes: 4 << 20)
    /// With 32 sizes for each power of two, a buffer wastes at most 3 %.
    private static let classBits: Int = 5

    private let maxSpareBytes: Int
    private let spares = Mutex(Spares())
    private let observer = Mutex<(@Sendable () -> Void)?>(nil)

    package init(maxSpareBytes: Int) {
        self.maxSpareBytes = maxSpareBytes
    }

    deinit {
        Self.free(spares.withLock { $0 })
    }

    package var spareBytes: Int { spares.withLock { $0.bytes } }

    /// `observer` is called whenever spares have gone back to their arenas. It must not block.
    package func onFree(_ observer: @escaping @Sendable () -> Void) { self.observer.withLock { $0 = observer } }

    /// At least `count` bytes.
    package func take(_ count: Int) -> UnsafeMutableRawBufferPointer {
        let (index, size) = Self.sizeClass(for: count)
        let address: UInt? = spares.withLock { spares in
            guard let address = spares.lists[index].popLast() else { return nil }
            spares.bytes -= size
            return address
        }
        guard let address else { return .allocate(byteCount: size, alignment: 8) }
        return UnsafeMutableRawBufferPointer(start: UnsafeMutableRawPointer(bitPattern: address), count: size)
    }

    /// At the limit all spares are freed, since their sizes may no longer be in demand.
    package func giveBack(_ buffer: UnsafeMutableRawBufferPointer) {
        let (index, size) = Self.sizeClass(for: buffer.count)
        precondition(size == buffer.count, "the buffer came from take(_:)")
        let address = UInt(bitPattern: buffer.baseAddress)
        let excess: Spares? = spares.withLock { spares in
            spares.lists[index].append(address)
            spares.bytes += size
            return spares.bytes > maxSpareBytes ? exchange(&spares, with: Spares()) : nil
        }
        guard let excess else { return }
        Self.free(excess)
        observer.withLock { $0?() }
    }

    private static func sizeClass(for count: Int) -> (index: Int, size: Int) {
        let last = max(count, 1) - 1
        let shift = max(0, Int.bitWidth - last.leadingZeroBitCount - classBits - 1)
        let steps = last >> shift
        return (index: (shift << classBits) + steps, size: (steps + 1) << shift)
    }

    private static func free(_ spares: Spares) {
        for address in spares.lists.joined() { UnsafeRawPointer(bitPattern: address)?.deallocate() }
    }
}
