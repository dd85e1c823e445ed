/// Compares two texts line by line, in the format of `diff -u`.
enum UnifiedDiff {
    struct Line {
        /// A space, `-` or `+`; `@@` or `\` for the format's own lines; `?` for a remark on long lines.
        let mark: String
        let text: String
    }

    private static let context: Int = 3
    /// Two lines that agree in more bytes than this before their first difference get a hint.
    private static let readableBytes: Int = 120
    private static let hintBytes: Int = 30
    /// A longer line, such as minified JSON, is compared and shown in pieces.
    private static let maxLineBytes: Int = 1_000
    private static let maxPieceBytes: Int = 120

    static func lines(from before: String, to after: String) -> [Line] {
        let (old, new) = (split(before), split(after))
        guard (old + new).contains(where: { $0.count > maxLineBytes }) else {
            return lines(from: old, to: new, notesNewline: hasNewlineChanged(before, after))
        }
        let note = Line(mark: "?", text: " long lines are shown in pieces, which end with … and count as lines")
        return [note]
            + lines(from: old.flatMap(pieces), to: new.flatMap(pieces), notesNewline: hasNewlineChanged(before, after))
    }

    /// Most values have no final newline, so it is mentioned only if it has changed.
    private static func hasNewlineChanged(_ before: String, _ after: String) -> Bool {
        !before.isEmpty && !after.isEmpty && [before, after].count { $0.utf8.last == UInt8(ascii: "\n") } == 1
    }

    /// Cuts after separators, so that a change does not move the cuts that follow it.
    private static func pieces(of line: [UInt8]) -> [[UInt8]] {
        guard line.count > maxPieceBytes else { return [line] }
        var pieces: [[UInt8]] = []
        var piece: [UInt8] = []
        for byte in line {
            let beginsCharacter = byte & 0xC0 != 0x80
            let followsSeparator = piece.last.map(",;> ".utf8.contains) ?? false
            if followsSeparator || piece.count >= maxPieceBytes && beginsCharacter {
                pieces.append(piece + "…\n".utf8)
                piece = []
            }
            piece.append(byte)
        }
        return pieces + [piece]
    }

    private static func lines(from old: [[UInt8]], to new: [[UInt8]], notesNewline: Bool) -> [Line] {
        let edits = edits(from: old, to: new)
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
            lines += hints(for: edits[hunk])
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
        let comparison = LineComparison(from: old, to: new)
        var edits: [(mark: String, bytes: [UInt8])] = []
        var left = 0
        var right = 0
        while left < old.count || right < new.count {
            let mark = comparison.removed.contains(left) ? "-" : comparison.inserted.contains(right) ? "+" : " "
            edits.append((mark, mark == "+" ? new[right] : old[left]))
            if mark != "+" { left += 1 }
            if mark != "-" { right += 1 }
        }
        return edits
    }

    /// Shows where each long line of a hunk first differs from the one that replaces it.
    private static func hints(for edits: ArraySlice<(mark: String, bytes: [UInt8])>) -> [Line] {
        let removed = edits.filter { $0.mark == "-" }
        let added = edits.filter { $0.mark == "+" }
        return zip(removed, added).compactMap { old, new in
            let shared = zip(old.bytes, new.bytes).prefix { $0 == $1 }.count
            guard shared > readableBytes else { return nil }
            func excerpt(_ bytes: [UInt8]) -> String {
                let part = bytes[(shared - hintBytes)...].prefix(2 * hintBytes).filter { $0 != UInt8(ascii: "\n") }
                // The cut may fall within a character.
                return String(decoding: part, as: UTF8.self).filter { $0 != "\u{fffd}" }
            }
            return Line(
                mark: "?", text: " at byte \(shared + 1): …\(excerpt(old.bytes))… became …\(excerpt(new.bytes))…")
        }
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
