import VikPlatform

/// Walks a memtable, even while it is being written: it may or may not see versions that are added in the meantime.
package final class MemtableCursor: Cursor {
    private let memtable: Memtable
    /// Going through ``memtable`` would retain it at every step.
    private let nodes: SkipListNodes
    @exclusivity(unchecked) private var node: UInt32 = 0

    package init(_ memtable: Memtable) {
        self.memtable = memtable
        nodes = memtable.nodes
    }

    package override func seek(_ target: UnsafeRawBufferPointer) throws(StorageError) {
        move(to: memtable.firstNode(notBefore: target))
    }

    package override func next() throws(StorageError) {
        move(to: nodes.next(node, 0))
    }

    package override func skipOlderVersions() throws(StorageError) {
        move(to: nodes.next(nodes.oldestVersion(of: node), 0), isSkipping: true)
    }

    package override func seek(before target: UnsafeRawBufferPointer) throws(StorageError) {
        move(to: memtable.lastNode(before: target))
    }

    package override func seekToLast() throws(StorageError) {
        move(to: memtable.lastNode())
    }

    package override func previous() throws(StorageError) {
        move(to: memtable.lastNode(before: key))
    }

    private func move(to node: UInt32, isSkipping: Bool = false) {
        self.node = node
        isValid = node != 0
        guard isValid else { return }
        key = nodes.key(of: node)
        value = nodes.value(of: node)
        // Neighbours in the list are far apart in memory.
        let oldest: UInt32 = nodes.oldestVersion(of: node)
        if isSkipping, oldest != node { nodes.prefetch(oldest, 0) } else { nodes.prefetch(after: node) }
    }
}
