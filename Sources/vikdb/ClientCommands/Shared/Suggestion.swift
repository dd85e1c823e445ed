/// "Did you mean" suggestions for misspelled names.
package enum Suggestion {
    /// Names used by other stores and their tools.
    private static let synonyms = [
        "set": "put", "del": "delete", "rm": "delete", "ls": "scan", "list": "scan", "keys": "scan", "range": "scan",
        "start": "run", "serve": "run", "server": "run", "leader": "status", "join": "add", "port": "addr",
        "listen": "addr", "host": "addr", "name": "node-id", "id": "node-id", "peers": "cluster", "data": "data-dir",
        "v": "version",
    ]

    /// - Parameter mark: the prefix of such names, such as a dash.
    /// - Returns: a question to append to an error message; empty if no name is close.
    package static func text(_ mark: String, _ word: String, among names: some Collection<String>) -> String {
        closest(to: word, among: names).map { "; did you mean \(mark)\($0)?" } ?? ""
    }

    package static func closest(to word: String, among names: some Collection<String>) -> String? {
        if let name = synonyms[word], names.contains(name) { return name }
        // All single letters are close to each other, so a match would be meaningless.
        guard word.count > 1 else { return nil }
        let letters = Array(word.lowercased())
        let names = names.sorted()
        // Of names at the same distance, one with the same first letter is the likelier.
        var best: (name: String, edits: Int, rank: Int)?
        for name in names {
            let edits = distance(letters, Array(name))
            let tieBreak = letters.first == name.first ? 0 : 1
            let rank = 2 * edits + tieBreak
            if let best, best.rank <= rank { continue }
            best = (name, edits, rank)
        }
        // One in three letters may differ.
        let allowedEdits = max(1, letters.count / 3)
        if let best, best.edits <= allowedEdits { return best.name }
        // Otherwise the word may be part of a name, unless it is so short that many names contain it.
        guard letters.count >= 3 else { return nil }
        if let longer = names.first(where: { $0.hasPrefix(word) }) { return longer }
        return names.first { $0.contains(word) }
    }

    /// The edit distance, counting insertions, deletions, substitutions and swaps of adjacent letters.
    private static func distance(_ one: [Character], _ other: [Character]) -> Int {
        // Rows of the usual table: `last[n]` is the distance from the letters so far to the first n of `other`.
        // `earlier` is the row before that, which a swap needs.
        var earlier: [Int] = []
        var last = Array(0...other.count)
        for (row, letter) in one.enumerated() {
            var next = [row + 1]
            for (column, otherLetter) in other.enumerated() {
                let bySubstitution: Int = letter == otherLetter ? last[column] : last[column] + 1
                let byDeletion: Int = last[column + 1] + 1
                let byInsertion: Int = next[column] + 1
                var least = min(bySubstitution, byDeletion, byInsertion)
                if row > 0, column > 0, letter == other[column - 1], one[row - 1] == otherLetter {
                    least = min(least, earlier[column - 1] + 1)
                }
                next.append(least)
            }
            earlier = last
            last = next
        }
        return last[other.count]
    }
}
