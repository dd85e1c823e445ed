import Glibc

/// Text styles for standard output, applied only on a terminal (https://no-color.org).
enum Terminal {
    static let isInteractive = isatty(STDOUT_FILENO) == 1

    private static let hasColor =
        isInteractive && getenv("NO_COLOR") == nil && getenv("TERM").map { strcmp($0, "dumb") } != 0

    /// Nil if the terminal does not report its size.
    static func size(of descriptor: Int32) -> (columns: Int, rows: Int)? {
        var size = winsize()
        guard ioctl(descriptor, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0, size.ws_row > 0 else { return nil }
        return (Int(size.ws_col), Int(size.ws_row))
    }

    static func bold(_ text: String) -> String { styled(text, "1") }
    static func red(_ text: String) -> String { styled(text, "31") }
    static func green(_ text: String) -> String { styled(text, "32") }
    static func dim(_ text: String) -> String { styled(text, "2") }

    private static func styled(_ text: String, _ code: String) -> String {
        hasColor ? "\u{1B}[\(code)m\(text)\u{1B}[0m" : text
    }

    /// The number of visible characters in `text`.
    static func width(of text: String) -> Int {
        var width = 0
        var isInCode = false
        for character in text {
            if character == "\u{1B}" { isInCode = true }
            if !isInCode { width += 1 }
            if character == "m" { isInCode = false }
        }
        return width
    }

    /// Truncates `text` to `limit` columns, with an ellipsis.
    static func cut(_ text: String, to limit: Int) -> String {
        // No character is shorter than a byte, and counting bytes is free.
        guard text.utf8.count > limit else { return text }
        guard text.utf8.contains(0x1B) else {
            let start: Substring = text.prefix(limit)
            return start.endIndex == text.endIndex ? text : start.dropLast() + "…"
        }
        guard width(of: text) > limit else { return text }
        var kept = ""
        var width = 0
        var isInCode = false
        for character in text {
            if character == "\u{1B}" { isInCode = true }
            if !isInCode { width += 1 }
            // Keep escape codes, or a style would never be reset.
            if isInCode || width < limit { kept.append(character) } else if width == limit { kept += "…" }
            if character == "m" { isInCode = false }
        }
        return kept
    }
}

/// Rows of text in aligned columns.
package struct TextTable {
    struct Column {
        let title: String
        /// The minimum width. It fits typical values, so that the layout stays stable.
        var width = 0
        /// If the columns do not all fit, the highest number is dropped first. Columns with 0 are never dropped.
        var expendability = 0
    }

    private let columns: [Column]
    private var rows: [[String]]

    init(_ columns: [Column]) {
        self.columns = columns
        rows = [columns.map { Terminal.dim($0.title) }]
    }

    package init(_ titles: [String]) {
        self.init(titles.map { Column(title: $0) })
    }

    /// - Parameter row: if it has fewer cells than there are columns, its last cell spans the remaining columns.
    package mutating func append(_ row: [String]) {
        rows.append(row)
    }

    package var text: String { lines(within: .max).joined(separator: "\n") }

    /// Renders the table in lines of at most `width` characters.
    func lines(within width: Int) -> [String] {
        var shown = Array(columns.indices)
        while self.width(of: shown) > width,
            let next = shown.max(by: { columns[$0].expendability < columns[$1].expendability }),
            columns[next].expendability > 0
        {
            shown.removeAll { $0 == next }
        }
        return lines(of: shown).map { Terminal.cut($0, to: width) }
    }

    private static let gap = 2

    private func width(of column: Int) -> Int {
        rows.reduce(columns[column].width) { widest, row in
            let isLast = row.count < columns.count && column == row.count - 1
            return column < row.count && !isLast ? max(widest, Terminal.width(of: row[column])) : widest
        }
    }

    private func width(of shown: [Int]) -> Int {
        shown.reduce(-Self.gap) { $0 + width(of: $1) + Self.gap }
    }

    private func lines(of shown: [Int]) -> [String] {
        let widths = shown.map(width(of:))
        return rows.map { row in
            let cells = shown.filter { $0 < row.count }.map { row[$0] }
            var line = ""
            for (cell, width) in zip(cells.dropLast(), widths) {
                line += cell + String(repeating: " ", count: width - Terminal.width(of: cell) + Self.gap)
            }
            return line + (cells.last ?? "")
        }
    }
}
