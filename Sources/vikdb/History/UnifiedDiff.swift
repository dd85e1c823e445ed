/// Compares two texts line by line, in the format of `diff -u`.
enum UnifiedDiff {
    struct Line {
        /// A space, `-` or `+`; `@@` or `\` for the format's own lines.
        let mark: String
        let text: String
    }

    private static let context: Int = 3
    /// Finding the fewest changes takes quadratic time, so a longer stretch is shown as replaced.
    private static let maxComparedLines: Int = 4_000

    static func lines(from before: String, to after: String) -> [Line] {
        let (old, new) = (split(before), split(after))
        let edits = edits(from: old, to: new)
        // Most values have no final newline, so it is mentioned only if it has changed.
        let notesNewline =
            !old.isEmpty && !new.isEmpty && [before, after].count { $0.utf8.last == UInt8(ascii: "\n") } == 1
        var (lines, oldLine, newLine, done): ([Line], Int, Int, Int) = ([], 0, 0, 0)
        for hunk in hunks(of: edits.map { $0.mark != " " }) {
            (oldLine, newLine) = (oldLine + hunk.lowerBound - done, newLine + hunk.lowerBound - done)
            let (removed, added) = (edits[hunk].count { $0.mark != "+" }, edits[hunk].count { $0.mark != "-" })
            let ranges = " -\(oldLine + min(removed, 1)),\(removed) +\(newLine + min(added, 1)),\(added) @@"
            lines.append(Line(mark: "@@", text: ranges))
            for (mark, bytes) in edits[hunk] {
                let isEnded = bytes.last == UInt8(ascii: "\n")
                lines.append(Line(mark: mark, text: String(decoding: bytes.dropLast(isEnded ? 1 : 0), as: UTF8.self)))
                if !isEnded, notesNewline { lines.append(Line(mark: "\\", text: " No newline at the end")) }
            }
            (oldLine, newLine, done) = (oldLine + removed, newLine + added, hunk.upperBound)
        }
        return lines
    }

    /// The lines with their newlines. They are bytes, because strings are equal if they only look the same.
    private static func split(_ text: String) -> [[UInt8]] {
        var lines = text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).map(Array.init)
        let last = lines.removeLast()
        return lines.map { $0 + [UInt8(ascii: "\n")] } + (last.isEmpty ? [] : [last])
    }

    /// Every line of both texts, once if they share it.
    private static func edits(from old: [[UInt8]], to new: [[UInt8]]) -> [(mark: String, bytes: [UInt8])] {
        let head = zip(old, new).prefix { $0 == $1 }.count
        let tail = zip(old[head...].reversed(), new[head...].reversed()).prefix { $0 == $1 }.count
        let (oldRest, newRest) = (old[head..<old.count - tail], new[head..<new.count - tail])
        var (removed, inserted) = (Set(oldRest.indices), Set(newRest.indices))
        if oldRest.count + newRest.count <= maxComparedLines {
            (removed, inserted) = ([], [])
            for change in newRest.difference(from: oldRest) {
                switch change {
                case .remove(let offset, _, _): removed.insert(head + offset)
                case .insert(let offset, _, _): inserted.insert(head + offset)
                }
            }
        }
        var (edits, left, right): ([(mark: String, bytes: [UInt8])], Int, Int) = ([], 0, 0)
        while left < old.count || right < new.count {
            let mark = removed.contains(left) ? "-" : inserted.contains(right) ? "+" : " "
            edits.append((mark, mark == "+" ? new[right] : old[left]))
            (left, right) = (left + (mark == "+" ? 0 : 1), right + (mark == "-" ? 0 : 1))
        }
        return edits
    }

    private static func hunks(of isChanged: [Bool]) -> [Range<Int>] {
        isChanged.indices.filter { isChanged[$0] }.reduce(into: []) { hunks, position in
            var hunk = max(0, position - context)..<min(isChanged.count, position + context + 1)
            if let last = hunks.last, last.upperBound >= hunk.lowerBound {
                hunk = hunks.removeLast().lowerBound..<hunk.upperBound
            }
            hunks.append(hunk)
        }
    }
}
