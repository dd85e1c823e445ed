import VikWire

/// An enum of the fields of a JSON object, whose raw values are their names. It has at most 32 cases.
@usableFromInline
package protocol JSONField: CaseIterable, Equatable, RawRepresentable<String> where AllCases == [Self] {}

/// The fields that an object may have, and those that a ``JSONReader`` has read so far.
///
/// Reading a field is inlinable, because `vikdb import` does that for every key from another module.
@usableFromInline
package struct FieldSet<Field: JSONField> {
    @usableFromInline let allowed: [Field]
    /// A bit for each position in `allowed`.
    @usableFromInline var seen: UInt32 = 0
    /// Those of `seen` whose value was null.
    @usableFromInline var nulls: UInt32 = 0

    @inlinable
    package init(allowing allowed: [Field] = Field.allCases) {
        self.allowed = allowed
    }

    @inlinable var isEmpty: Bool { seen == 0 }

    /// Whether the field was read, with another value than null.
    func contains(_ field: Field) -> Bool { (seen & ~nulls) & bit(of: field) != 0 }

    func isNull(_ field: Field) -> Bool { nulls & bit(of: field) != 0 }

    @inlinable mutating func markAsNull(_ field: Field) { nulls |= bit(of: field) }

    @inlinable func bit(of field: Field) -> UInt32 { allowed.firstIndex(of: field).map { 1 << $0 } ?? 0 }

    @inlinable func isSeen(_ position: Int) -> Bool { seen & (1 << position) != 0 }

    /// The first field that was read although it is not one of `expected`.
    func first(notIn expected: [Field]) -> Field? { allowed.first { contains($0) && !expected.contains($0) } }

    /// - Throws: a 400 if a field is missing, which quotes `shape` as an example.
    func require(_ fields: [Field], shape: String) throws(HTTPFailure) {
        guard let missing = fields.first(where: { !contains($0) }) else { return }
        throw .malformed("\"\(missing.rawValue)\" is missing, expected \(shape)")
    }

    /// - Throws: a 400 if the field is unknown or was read before.
    @inlinable
    mutating func insert(named name: Span<UInt8>) throws(HTTPFailure) -> Field {
        for position in allowed.indices {
            var known = allowed[position].rawValue
            let isMatch = known.withUTF8 { known in
                known.count == name.count && known.indices.allSatisfy { known[$0] == name[$0] }
            }
            guard isMatch else { continue }
            guard !isSeen(position) else { throw .malformed("field \"\(known)\" is given twice") }
            seen |= 1 << position
            return allowed[position]
        }
        let expected = allowed.map { "\"\($0.rawValue)\"" }.joined(separator: ", ")
        throw .malformed("unknown field \"\(String(copying: name.extracting(first: 64)))\", expected \(expected)")
    }
}
