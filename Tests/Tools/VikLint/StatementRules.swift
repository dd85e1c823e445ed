/// Rules for single statements.
package enum StatementRules {
    /// A line that starts with a tuple, and assigns a tuple literal to it.
    private static var tupleAssignment: Regex<(Substring, Substring, Substring)> {
        /^(?:let |var )?\(([^()]*,[^()]*)\) = (?:try )?\((.*)$/
    }

    /// Rejects `(a, b) = (1, 2)`, where the reader must match the sides by counting. A swap is allowed.
    package static func findings(in source: SwiftSource) -> [Finding] {
        zip(1..., source.file.lines).compactMap { number, line in
            // Matching is slow, and few lines come near.
            guard line.contains(") = "), let match = line.drop(while: \.isWhitespace).wholeMatch(of: tupleAssignment)
            else { return nil }
            let swapped = match.1.split(separator: ", ").reversed().joined(separator: ", ") + ")"
            return match.2 == swapped ? nil : source.finding(number, "assign each of these in a statement of its own")
        }
    }
}
