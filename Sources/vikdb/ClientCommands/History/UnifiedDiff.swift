import VikWire

/// Compares two texts line by line, in the format of `diff -u`.
enum UnifiedDiff {
    struct Line {
        /// A space, `-` or `+`; `@@` or `\` for the format's own lines; `?` for a remark on long lines.
        let mark: String
        let text: String
    }

    /// A line of either text, with its newline if it has one. The mark is `-`, `+`, or a space if both texts have it.
    private typealias Edit = (mark: String, bytes: [UInt8])

    /// The number of unchanged lines that are shown around a change.
    private static let context: Int = 3
    /// Two lines that agree in more bytes than this before their first difference get a hint.
    private static let readableBytes: Int = 120
    /// A hint shows this many bytes on each side of the difference.
    private static let hintBytes: Int = 30
    /// A longer line, such as minified JSON, is compared and shown in pieces.
    private static let maxLineBytes: Int = 1_000
    private static let maxPieceBytes: Int = 120

    static func lines(from before: String, to after: String) -> [Line] {
        let old = split(before)
        let new = split(after)
        let notesNewline = hasNewlineChanged(before, after)
        let hasLongLine = (old + new).contains { $0.count > maxLineBytes }
        guard hasLongLine else { return lines(from: old, to: new, notesNewline: notesNewline) }
        let note = Line(mark: "?", text: " long lines are shown in pieces, which end with … and count as lines")
        return [note] + lines(from: old.flatMap(pieces), to: new.flatMap(pieces), notesNewline: notesNewline)
    }

    /// Most values have no final newline, so it is mentioned only if it has changed.
    private static func hasNewlineChanged(_ before: String, _ after: String) -> Bool {
        guard let oldEnd = before.utf8.last, let newEnd = after.utf8.last else { return false }
        let hadNewline = oldEnd == UInt8(ascii: "\n")
        let hasNewline = newEnd == UInt8(ascii: "\n")
        return hadNewline != hasNewline
    }

    /// Cuts a long line into pieces. It cuts after separators, so that a change does not move the cuts that follow it.
    private static func pieces(of line: [UInt8]) -> [[UInt8]] {
        guard line.count > maxPieceBytes else { return [line] }
        var pieces: [[UInt8]] = []
        var piece: [UInt8] = []
        for byte in line {
            // In UTF-8, only the later bytes of a character begin with the bits 10.
            let beginsCharacter = byte & 0xC0 != 0x80
            let followsSeparator = piece.last.map(",;> ".utf8.contains) ?? false
            let isFull = piece.count >= maxPieceBytes && beginsCharacter
            if followsSeparator || isFull {
                pieces.append(piece + "…\n".utf8)
                piece = []
            }
            piece.append(byte)
        }
        return pieces + [piece]
    }

    private static func lines(from old: [[UInt8]], to new: [[UInt8]], notesNewline: Bool) -> [Line] {
        let edits = edits(from: old, to: new)
        var lines: [Line] = []
        // How many lines of each text, and how many edits, come before the current position.
        var oldLine: Int = 0
        var newLine: Int = 0
        var done: Int = 0
        for hunk in hunks(of: edits.map { $0.mark != " " }) {
            let unchanged = hunk.lowerBound - done
            oldLine += unchanged
            newLine += unchanged
            let oldCount = edits[hunk].count { $0.mark != "+" }
            let newCount = edits[hunk].count { $0.mark != "-" }
            let ranges = " -\(range(of: oldCount, after: oldLine)) +\(range(of: newCount, after: newLine)) @@"
            lines.append(Line(mark: "@@", text: ranges))
            for (mark, bytes) in edits[hunk] {
                let isEnded = bytes.last == UInt8(ascii: "\n")
                let content = bytes.dropLast(isEnded ? 1 : 0)
                lines.append(Line(mark: mark, text: String(decoding: content, as: UTF8.self)))
                if !isEnded, notesNewline { lines.append(Line(mark: "\\", text: " No newline at the end")) }
            }
            lines += hints(for: edits[hunk])
            oldLine += oldCount
            newLine += newCount
            done = hunk.upperBound
        }
        return lines
    }

    /// A range of lines in a hunk's header. Lines count from 1, and an empty range names the line before it.
    private static func range(of count: Int, after earlierLines: Int) -> String {
        let first = count == 0 ? earlierLines : earlierLines + 1
        return "\(first),\(count)"
    }

    /// The lines with their newlines. They are bytes, because strings are equal if they only look the same.
    private static func split(_ text: String) -> [[UInt8]] {
        let bytes: Span<UInt8> = text.utf8.span
        var lines: [[UInt8]] = []
        var start: Int = 0
        while start < bytes.count {
            let end: Int = (bytes.firstOffset(of: UInt8(ascii: "\n"), from: start) ?? bytes.count - 1) + 1
            lines.append(bytes.extracting(start..<end).withUnsafeBufferPointer(Array.init))
            start = end
        }
        return lines
    }

    /// Every line of both texts, once if they share it.
    private static func edits(from old: [[UInt8]], to new: [[UInt8]]) -> [Edit] {
        // Most values have one line, and the comparison would hash it several times.
        if old.count == 1, new.count == 1, old != new { return [("-", old[0]), ("+", new[0])] }
        let comparison = LineComparison(from: old, to: new)
        var edits: [Edit] = []
        var left = 0
        var right = 0
        while left < old.count || right < new.count {
            if comparison.removed.contains(left) {
                edits.append(("-", old[left]))
                left += 1
            } else if comparison.inserted.contains(right) {
                edits.append(("+", new[right]))
                right += 1
            } else {
                edits.append((" ", old[left]))
                left += 1
                right += 1
            }
        }
        return edits
    }

    /// Shows where each long line of a hunk first differs from the one that replaces it.
    private static func hints(for edits: ArraySlice<Edit>) -> [Line] {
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

    /// The ranges of edits to show: each change with its context. Ranges that touch or overlap are joined.
    private static func hunks(of isChanged: [Bool]) -> [Range<Int>] {
        var hunks: [Range<Int>] = []
        for position in isChanged.indices where isChanged[position] {
            var start = max(0, position - context)
            let end = min(isChanged.count, position + context + 1)
            if let last = hunks.last, last.upperBound >= start {
                start = last.lowerBound
                hunks.removeLast()
            }
            hunks.append(start..<end)
        }
        return hunks
    }
}
