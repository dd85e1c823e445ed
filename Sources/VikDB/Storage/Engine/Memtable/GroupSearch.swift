/// Finds the places of several new nodes in a memtable's skip list at once. Used only by the memtable's writer.
///
/// A search in a large list mostly waits for memory, since each node that it visits names the next. So the searches
/// take turns, one step each, and prefetch the node that their next step needs (Chen et al., "Improving Hash Join
/// Performance through Prefetching", 2004).
struct GroupSearch: ~Copyable {
    typealias Place = SkipListNodes.Place

    /// About as many cache misses as a core can have in flight.
    static let capacity = 16

    private struct Search {
        let node: UInt32
        let height: Int
        var level = SkipListNodes.maxHeight - 1
        /// The last node known to precede `node`, and the node to compare next; 0 once the search has ended.
        var position = SkipListNodes.head
        var candidate: UInt32 = 0
    }

    private(set) var count = 0
    private let searches = UnsafeMutablePointer<Search>.allocate(capacity: capacity)
    /// For each search, the neighbours on each level.
    private let places = UnsafeMutablePointer<Place>.allocate(capacity: capacity * SkipListNodes.maxHeight)

    deinit {
        searches.deallocate()
        places.deallocate()
    }

    mutating func add(_ node: UInt32, height: Int) {
        precondition(count < Self.capacity, "a full group is linked first")
        (searches + count).initialize(to: Search(node: node, height: height))
        count += 1
    }

    /// Searches for all nodes, then passes each to `link` in the order of addition, and empties the group.
    ///
    /// - Parameter link: gets the node's neighbours on each level as they were before any of the group was linked.
    @inline(__always)
    mutating func finish(
        in nodes: SkipListNodes, _ link: (_ node: UInt32, _ height: Int, UnsafeMutablePointer<Place>) -> Void
    ) {
        if count == 1 { searchAlone(in: nodes) } else { searchInTurns(in: nodes) }
        for number in 0..<count {
            link(searches[number].node, searches[number].height, places + number * SkipListNodes.maxHeight)
        }
        count = 0
    }

    /// A single put has nothing to take turns with, and should not pay for the bookkeeping.
    private func searchAlone(in nodes: SkipListNodes) {
        let key = nodes.key(of: searches[0].node)
        var place = Place(before: SkipListNodes.head, after: 0)
        for level in (0..<SkipListNodes.maxHeight).reversed() {
            place = nodes.place(of: key, on: level, within: place)
            places[level] = place
        }
    }

    private func searchInTurns(in nodes: SkipListNodes) {
        var unfinished = 0
        for number in 0..<count where advance(number, in: nodes, notBefore: 0) { unfinished += 1 }
        while unfinished > 0 {
            for number in 0..<count where searches[number].candidate != 0 {
                let node = searches[number].node
                let candidate = searches[number].candidate
                let isBefore = InternalKey.compare(nodes.key(of: candidate), nodes.key(of: node)) < 0
                if isBefore { searches[number].position = candidate }
                if !advance(number, in: nodes, notBefore: isBefore ? bound(of: number) : candidate) { unfinished -= 1 }
            }
        }
    }

    /// The node that ended a search on the level above, which need not be compared again.
    @inline(__always)
    private func bound(of number: Int) -> UInt32 {
        let above = searches[number].level + 1
        return above < SkipListNodes.maxHeight ? places[number * SkipListNodes.maxHeight + above].after : 0
    }

    /// Descends until there is a node to compare, and prefetches it.
    ///
    /// - Returns: false if the search has ended.
    @inline(__always)
    private func advance(_ number: Int, in nodes: SkipListNodes, notBefore bound: UInt32) -> Bool {
        let search = searches + number
        while search.pointee.level >= 0 {
            let position = search.pointee.position
            let level = search.pointee.level
            let following = nodes.next(position, level)
            guard following == 0 || following == bound else {
                search.pointee.candidate = following
                nodes.prefetch(following, level)
                return true
            }
            places[number * SkipListNodes.maxHeight + level] = Place(before: position, after: following)
            search.pointee.level = level - 1
        }
        search.pointee.candidate = 0
        return false
    }
}
