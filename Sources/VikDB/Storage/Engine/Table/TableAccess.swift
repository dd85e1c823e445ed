/// How a reader gets the blocks that are not in the block cache.
package enum TableAccess: Sendable {
    /// Reads them from the disk, and caches them.
    case waiting
    /// Likewise, but throws ``StorageError/wouldWait`` unless the table is open and the kernel has them in memory.
    case withoutWaiting
    /// Reads them without caching them, for a merge or snapshot, which needs every block just once.
    case once
}
