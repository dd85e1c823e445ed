/// "Did you mean" suggestions for misspelled names.
enum Suggestion {
    /// Names used by other stores and their tools.
    private static let synonyms = [
        "set": "put", "del": "delete", "rm": "delete", "ls": "scan", "list": "scan", "keys": "scan", "range": "scan",
        "start": "run", "serve": "run", "server": "run", "leader": "status", "join": "add", "port": "addr",
        "listen": "addr", "host": "addr", "name": "node-id", "id": "node-id", "peers": "cluster", "data": "data-dir",
        "v": "version",
    ]

    /// - Parameter mark: the prefix of such names, such as a dash.
    /// - Returns: a question to append to an error message; empty if no name is close.
    static func text(_ mark: String, _ word: String, among names: some Collection<String>) -> String {
        closest(to: word, among: names).map { "; did you mean \(mark)\($0)?" } ?? ""
    }

    static func closest(to word: String, among names: some Collection<String>) -> String? {
        if let name = synonyms[word], names.contains(name) { return name }
        // All single letters are close to each other, so a match would be meaningless.
        guard word.count > 1 else { return nil }
        let letters = Array(word.lowercased())
        let names = names.sorted()
        // One in three letters may differ. Ties go to a name with the same first letter.
        let found = names.map { name in
            let other = Array(name)
            return (name: name, distance: 2 * distance(letters, other) + (letters.first == other.first ? 0 : 1))
        }.min { $0.distance < $1.distance }
        if let found, found.distance / 2 <= max(1, letters.count / 3) { return found.name }
        // Otherwise the word may be part of a name.
        return letters.count < 3 ? nil : names.first { $0.hasPrefix(word) } ?? names.first { $0.contains(word) }
    }

    /// The edit distance, counting insertions, deletions, substitutions and swaps of adjacent letters.
    private static func distance(_ one: [Character], _ other: [Character]) -> Int {
        var earlier: [Int] = []
        var last = Array(0...other.count)
        for (row, letter) in one.enumerated() {
            var next = [row + 1]
            for (column, otherLetter) in other.enumerated() {
                var least = min(last[column] + (letter == otherLetter ? 0 : 1), last[column + 1] + 1, next[column] + 1)
                if row > 0, column > 0, letter == other[column - 1], one[row - 1] == otherLetter {
                    least = min(least, earlier[column - 1] + 1)
                }
                next.append(least)
            }
            (earlier, last) = (last, next)
        }
        return last[other.count]
    }
}
