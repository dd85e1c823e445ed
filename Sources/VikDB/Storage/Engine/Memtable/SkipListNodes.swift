import Atomics
import CVikLinux

/// Reads the nodes in a memtable's arena, which it does not own. Safe on any thread.
///
/// A node at offset o, a multiple of four:
///
///     o - 4 * (level + 1)   offset of the next node on that level, 0 = none
///     o                     key length (4), value length (4), value offset (4), offset of the key's oldest
///                           version (4), internal key
struct SkipListNodes {
    /// The neighbours of a key on one level.
    struct Place {
        var before: UInt32
        var after: UInt32
    }

    /// The maximum number of levels in a node.
    static let maxHeight = 12
    static let headerBytes = 16
    /// Offset of the head, a node without a key.
    static let head = UInt32(4 * maxHeight + 4)
    private static let prefetchedValueBytes = 512

    let base: UnsafeMutableRawPointer

    @inline(__always)
    func next(_ node: UInt32, _ level: Int) -> UInt32 {
        UnsafeAtomic<UInt32>(at: nextPointer(node, level)).load(ordering: .acquiring)
    }

    @inline(__always)
    func nextPointer(_ node: UInt32, _ level: Int) -> UnsafeMutablePointer<UnsafeAtomic<UInt32>.Storage> {
        (base + Int(node) - 4 * (level + 1)).assumingMemoryBound(to: UnsafeAtomic<UInt32>.Storage.self)
    }

    @inline(__always)
    func key(of node: UInt32) -> UnsafeRawBufferPointer {
        let start = base + Int(node)
        return UnsafeRawBufferPointer(start: start + Self.headerBytes, count: Int(start.load(as: UInt32.self)))
    }

    @inline(__always)
    func value(of node: UInt32) -> UnsafeRawBufferPointer {
        let start = base + Int(node)
        return UnsafeRawBufferPointer(
            start: base + Int(start.load(fromByteOffset: 8, as: UInt32.self)),
            count: Int(start.load(fromByteOffset: 4, as: UInt32.self)))
    }

    /// The last of the adjacent nodes that hold this node's key, which is the node itself if it has no older version.
    @inline(__always)
    func oldestVersion(of node: UInt32) -> UInt32 {
        (base + Int(node)).load(fromByteOffset: 12, as: UInt32.self)
    }

    /// Only for a node that is not linked yet.
    @inline(__always)
    func setOldestVersion(of node: UInt32, to oldest: UInt32) {
        (base + Int(node)).storeBytes(of: oldest, toByteOffset: 12, as: UInt32.self)
    }

    /// Finds the neighbours of `target` on a level.
    ///
    /// - Parameter bounds: a node before `target`, and one on this level that is not, which need not be compared again.
    @inline(__always)
    func place(of target: UnsafeRawBufferPointer, on level: Int, within bounds: Place) -> Place {
        var place = Place(before: bounds.before, after: next(bounds.before, level))
        while place.after != 0, place.after != bounds.after, InternalKey.compare(key(of: place.after), target) < 0 {
            place = Place(before: place.after, after: next(place.after, level))
        }
        return place
    }

    /// Prefetches a node's next offset on a level and the start of its key, which may be in two cache lines.
    @inline(__always)
    func prefetch(_ node: UInt32, _ level: Int) {
        vik_prefetch(nextPointer(node, level))
        vik_prefetch(base + Int(node) + Self.headerBytes + 16)
    }

    /// Prefetches for a scan: the start of the next value, and the node after that.
    @inline(__always)
    func prefetch(after node: UInt32) {
        let following = next(node, 0)
        guard following != 0 else { return }
        let value = value(of: following)
        for offset in stride(from: 0, to: min(value.count, Self.prefetchedValueBytes), by: 64) {
            vik_prefetch(value.baseAddress! + offset)
        }
        if case let later = next(following, 0), later != 0 { prefetch(later, 0) }
    }
}
