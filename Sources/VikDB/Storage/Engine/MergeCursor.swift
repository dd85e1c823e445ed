import VikPlatform

/// Merges several sorted runs into one (`MergingIterator` in LevelDB). The cursors are in a binary heap with the
/// smallest key on top, or the largest when moving backwards (Knuth, TAOCP vol. 3, 5.4.1).
///
/// No two runs have the same internal key, so the order is total.
package final class MergeCursor: Cursor {
    private let sources: [Cursor]
    /// The valid sources, as a heap. Counting references to them would take a quarter of each step.
    @exclusivity(unchecked) private var heap: [Unmanaged<Cursor>] = []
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
        try moveTop { top throws(StorageError) in try top.next() }
    }

    package override func skipOlderVersions() throws(StorageError) {
        if isReversed { try turn() }
        try moveTop { top throws(StorageError) in try top.skipOlderVersions() }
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
        try moveTop { top throws(StorageError) in try top.previous() }
    }

    /// Changes direction: moves all sources but the top to the other side of it.
    private func turn() throws(StorageError) {
        let top: Cursor = heap[0].takeUnretainedValue()
        for source in sources where source !== top {
            // One step is not enough: a memtable may have received keys in between since the last move.
            if isReversed { try source.seek(top.key) } else { try source.seek(before: top.key) }
        }
        order(isReversed: !isReversed)
    }

    private func order(isReversed: Bool) {
        self.isReversed = isReversed
        heap.removeAll(keepingCapacity: true)
        for source in sources where source.isValid { heap.append(.passUnretained(source)) }
        for position in stride(from: heap.count / 2 - 1, through: 0, by: -1) { siftDown(position) }
        publish()
    }

    @inline(__always)
    private func moveTop(_ move: (Cursor) throws(StorageError) -> Void) throws(StorageError) {
        // `sources` keeps it alive. Any other way to call it retains it first.
        try heap[0]._withUnsafeGuaranteedRef { top in Result { () throws(StorageError) in try move(top) } }.get()
        settle()
    }

    /// Restores the heap after its top has moved.
    private func settle() {
        if !heap[0].takeUnretainedValue().isValid {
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
            if child + 1 < heap.count,
                (InternalKey.compare(key(of: heap[child + 1]), key(of: heap[child])) < 0) != isReversed
            {
                child += 1
            }
            guard (InternalKey.compare(key(of: heap[child]), key(of: cursor)) < 0) != isReversed else { break }
            heap[position] = heap[child]
            position = child
        }
        heap[position] = cursor
    }

    private func key(of source: Unmanaged<Cursor>) -> UnsafeRawBufferPointer { source.takeUnretainedValue().key }

    private func publish() {
        guard let top = heap.first?.takeUnretainedValue() else {
            isValid = false
            return
        }
        key = top.key
        value = top.value
        isValid = true
    }
}
