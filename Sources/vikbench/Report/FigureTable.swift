/// Lines with a name on the left and columns of figures, aligned to the right.
struct FigureTable {
    private(set) var lines: [String] = []
    let columnWidth: Int

    private static let nameWidth = 40

    init(columnWidth: Int = 12) {
        self.columnWidth = columnWidth
    }

    mutating func add(_ name: String, _ columns: [String]) {
        lines.append(
            name + spaces(Self.nameWidth - name.count)
                + columns.map { spaces(columnWidth - $0.count) + $0 }.joined())
    }

    mutating func addBlankLine() {
        lines.append("")
    }

    private func spaces(_ count: Int) -> String {
        String(repeating: " ", count: max(0, count))
    }
}
