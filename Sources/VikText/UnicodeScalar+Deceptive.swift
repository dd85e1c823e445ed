extension Unicode.Scalar {
    /// Whether this character can be used to mislead a reader: it breaks a line, controls a terminal, or changes the
    /// text direction.
    @inlinable
    package var isDeceptive: Bool {
        switch value {
        case 0...0x1F, 0x7F...0x9F: true
        // Bidirectional control characters, and the line and paragraph separators.
        case 0x061C, 0x200E, 0x200F, 0x2028...0x202E, 0x2066...0x2069: true
        default: false
        }
    }
}
