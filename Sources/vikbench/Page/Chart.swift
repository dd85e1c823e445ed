/// The frame that all charts share: size, grid lines and axis labels. On a phone a chart shrinks to three quarters of
/// its size, and its text stays readable.
struct Chart {
    static let width = 440.0
    static let left = 54.0
    static let right = width - 12
    static let top = 12.0
    private static let halfCharacter = 3.5

    let height: Double
    var bottom: Double { height - 26 }

    /// - Parameter description: the text for screen readers.
    func svg(_ description: String, _ content: [Markup]) -> Markup {
        """
        <svg viewBox="0 0 \(Self.width) \(height)" role="img" aria-label="\(description)">\(content)</svg>

        """
    }

    func rows(_ axis: Axis, label: (Double) -> String) -> [Markup] {
        axis.ticks.map { tick in
            let y = axis.place(tick)
            return """
                <line class="grid" x1="\(Self.left)" x2="\(Self.right)" y1="\(y)" y2="\(y)"/>\
                <text class="end" x="\(Self.left - 8)" y="\(y + 4)">\(label(tick))</text>
                """
        }
    }

    func columnLabel(_ x: Double, _ text: String) -> Markup {
        // The last label would be cut off.
        let x = min(x, Self.width - Double(text.count) * Self.halfCharacter)
        return """
            <text class="middle" x="\(x)" y="\(height - 6)">\(text)</text>
            """
    }

    static func line(_ points: [(x: Double, y: Double)], class name: String) -> Markup {
        let path = points.map { "\(($0.x * 10).rounded() / 10),\(($0.y * 10).rounded() / 10)" }
        return """
            <polyline class="\(name)" points="\(path.joined(separator: " "))"/>
            """
    }

    /// The CSS class that gives a client count the same colour throughout the page.
    static func colour(_ place: Int) -> String { "c\(place % coloursOfClients)" }
    static let coloursOfClients = 6
}

/// Formats microseconds for display: `850 µs`, `1.5 ms`, `12 s`.
func duration(_ microseconds: Double) -> String {
    let units: [(name: String, size: Double)] = [("s", 1e6), ("ms", 1e3), ("µs", 1)]
    let unit = units.first { microseconds >= $0.size * 0.9995 } ?? units[2]
    let value = microseconds / unit.size
    let text = decimal(value, value < 9.95 && value != value.rounded() ? 1 : 0)
    return "\(text.hasSuffix(".0") ? String(text.dropLast(2)) : text) \(unit.name)"
}
