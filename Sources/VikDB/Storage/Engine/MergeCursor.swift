import VikPlatform

/// Merges several sorted runs into one (`MergingIterator` in LevelDB). The cursors are in a binary heap with the
/// smallest key on top, or the largest when moving backwards (Knuth, TAOCP vol. 3, 5.4.1).
///
/// No two runs have the same internal key, so the order is total.
package final class MergeCursor: Cursor {
    private let sources: [Cursor]
    /// The valid sources, as a heap.
    @exclusivity(unchecked) private var heap: [Cursor] = []
    /// The direction of the last move. All other sources are positioned beyond the top in that direction.
    private var isReversed = false

    package init(_ sources: [Cursor]) {
        self.sources = sources
        heap.reserveCapacity(sources.count)
    }

    package override func seek(_ target: UnsafeRawBufferPointer) throws(StorageError) {
        for source in sources { try source.seek(target) }
        order(isReversed: false)
    }

    package override func next() throws(StorageError) {
        if isReversed { try turn() }
        let top = heap[0]
        try top.next()
        settle(top)
    }

    package override func seek(before target: UnsafeRawBufferPointer) throws(StorageError) {
        for source in sources { try source.seek(before: target) }
        order(isReversed: true)
    }

    package override func seekToLast() throws(StorageError) {
        for source in sources { try source.seekToLast() }
        order(isReversed: true)
    }

    package override func previous() throws(StorageError) {
        if !isReversed { try turn() }
        let top = heap[0]
        try top.previous()
        settle(top)
    }

    /// Changes direction: moves all sources but the top to the other side of it.
    private func turn() throws(StorageError) {
        let top = heap[0]
        for source in sources where source !== top {
            // One step is not enough: a memtable may have received keys in between since the last move.
            if isReversed { try source.seek(top.key) } else { try source.seek(before: top.key) }
        }
        order(isReversed: !isReversed)
    }

    private func order(isReversed: Bool) {
        self.isReversed = isReversed
        heap.removeAll(keepingCapacity: true)
        for source in sources where source.isValid { heap.append(source) }
        for position in stride(from: heap.count / 2 - 1, through: 0, by: -1) { siftDown(position) }
        publish()
    }

    /// Restores the heap after `top` has moved.
    private func settle(_ top: Cursor) {
        if !top.isValid {
            let last = heap.removeLast()
            if heap.isEmpty {
                isValid = false
                return
            }
            heap[0] = last
        }
        if heap.count > 1 { siftDown(0) }
        publish()
    }

    private func siftDown(_ start: Int) {
        // No two keys are equal, so one that is not less is greater.
        let isReversed = isReversed
        var position = start
        let cursor = heap[position]
        while true {
            var child = 2 * position + 1
            guard child < heap.count else { break }
            if child + 1 < heap.count, (InternalKey.compare(heap[child + 1].key, heap[child].key) < 0) != isReversed {
                child += 1
            }
            guard (InternalKey.compare(heap[child].key, cursor.key) < 0) != isReversed else { break }
            heap[position] = heap[child]
            position = child
        }
        heap[position] = cursor
    }

    private func publish() {
        guard let top = heap.first else {
            isValid = false
            return
        }
        key = top.key
        value = top.value
        isValid = true
    }
}
