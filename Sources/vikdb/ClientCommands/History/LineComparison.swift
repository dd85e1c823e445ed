/// Finds few lines to remove from one text and insert into it to get another (Myers, "An O(ND) Difference Algorithm and
/// Its Variations", 1986).
///
/// A *path* leads through both texts by removing a line, inserting one, or passing lines that are equal. `left` is a
/// position in the old text, and `right` one in the new text.
package struct LineComparison {
    /// The search takes quadratic time in the number of changes. After this many, it settles for the path that has come
    /// furthest, and starts again from there.
    private static let maxChangesPerSearch: Int = 1_024

    /// Positions in the old and the new text.
    package private(set) var removed: Set<Int> = []
    package private(set) var inserted: Set<Int> = []
    /// The lines that the other text has too, each with its position and a number that equal lines share.
    private var old: [(position: Int, number: Int)] = []
    private var new: [(position: Int, number: Int)] = []

    package init(from oldLines: [[UInt8]], to newLines: [[UInt8]]) {
        // A line that only one text has is certainly a change, so the search can leave it out.
        let numbers = Dictionary(zip(oldLines, oldLines.indices)) { first, _ in first }
        for (position, line) in newLines.enumerated() {
            if let number = numbers[line] { new.append((position, number)) } else { inserted.insert(position) }
        }
        let shared = Set(new.map(\.number))
        for (position, line) in oldLines.enumerated() {
            if let number = numbers[line], shared.contains(number) {
                old.append((position, number))
            } else {
                removed.insert(position)
            }
        }
        var start = (left: 0, right: 0)
        while start.left < old.count, start.right < new.count { start = search(from: start) }
        removed.formUnion(old[start.left...].map(\.position))
        inserted.formUnion(new[start.right...].map(\.position))
    }

    /// Finds the path from `start` that gets furthest with the fewest changes, and records those changes.
    ///
    /// - Returns: where the path ends.
    private mutating func search(from start: (left: Int, right: Int)) -> (left: Int, right: Int) {
        // `rounds[changes][removals]` is how far into the old text a path with that many of each gets; nil if it leaves
        // either text.
        var rounds: [[Int?]] = []
        /// The position in the new text: the start, plus the equal lines that were passed, plus the insertions.
        func right(of left: Int, changes: Int, removals: Int) -> Int {
            let equalLines = left - start.left - removals
            let insertions = changes - removals
            return start.right + equalLines + insertions
        }
        /// Whether the path's last change is a removal. It extends a path of the round before by a removal or by an
        /// insertion, whichever gets further.
        func endsWithRemoval(changes: Int, removals: Int) -> Bool {
            guard removals > 0, let removing = rounds[changes - 1][removals - 1] else { return false }
            guard removals < changes, let inserting = rounds[changes - 1][removals] else { return true }
            return removing >= inserting
        }
        var best = (changes: 0, removals: 0, left: start.left, right: start.right)
        for changes in 0...Self.maxChangesPerSearch {
            let hasReachedEnd = best.left >= old.count && best.right >= new.count
            if hasReachedEnd { break }
            var round = [Int?](repeating: nil, count: changes + 1)
            for removals in 0...changes {
                var reached: Int? = start.left
                if changes > 0, endsWithRemoval(changes: changes, removals: removals) {
                    reached = rounds[changes - 1][removals - 1].map { $0 + 1 }
                } else if changes > 0 {
                    reached = removals < changes ? rounds[changes - 1][removals] : nil
                }
                guard var left = reached else { continue }
                var right = right(of: left, changes: changes, removals: removals)
                guard left <= old.count, right <= new.count else { continue }
                while left < old.count, right < new.count, old[left].number == new[right].number {
                    left += 1
                    right += 1
                }
                round[removals] = left
                if left + right > best.left + best.right { best = (changes, removals, left, right) }
            }
            rounds.append(round)
        }
        // Walk the best path backwards, one change per round.
        var removals = best.removals
        for changes in stride(from: best.changes, to: 0, by: -1) {
            let isRemoval = endsWithRemoval(changes: changes, removals: removals)
            if isRemoval { removals -= 1 }
            guard let left = rounds[changes - 1][removals] else { preconditionFailure("a path has no holes") }
            if isRemoval {
                removed.insert(old[left].position)
            } else {
                inserted.insert(new[right(of: left, changes: changes - 1, removals: removals)].position)
            }
        }
        return (best.left, best.right)
    }
}
