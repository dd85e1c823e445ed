/// The fields and elements that lead to a position in a JSON text. It is computed only for an error, by reading the
/// text again, so that ``JSONParser`` need not track it.
struct JSONPath {
    private enum Step {
        /// Nil before the field's name.
        case field(String?)
        case element(Int)
    }

    private static let maxNameBytes: Int = 64

    private var steps: [Step] = []

    /// - Parameter text: the beginning of a JSON text, which is valid as far as it goes.
    init(endOf text: Span<UInt8>) {
        var offset = 0
        while offset < text.count {
            switch text[offset] {
            case UInt8(ascii: "{"): steps.append(.field(nil))
            case UInt8(ascii: "["): steps.append(.element(0))
            case UInt8(ascii: "}"), UInt8(ascii: "]"): _ = steps.popLast()
            case UInt8(ascii: ","): advance()
            case UInt8(ascii: "\""): offset = readString(from: offset + 1, in: text)
            default: break
            }
            offset += 1
        }
    }

    /// As in `"then"[1].key`; empty outside any field.
    var text: String {
        steps.reduce(into: "") { text, step in
            switch step {
            case .field(let name?): text += text.isEmpty ? "\"\(name)\"" : ".\(name)"
            case .field(nil): break
            case .element(let position): text += "[\(position)]"
            }
        }
    }

    private mutating func advance() {
        switch steps.popLast() {
        case .field: steps.append(.field(nil))
        case .element(let position): steps.append(.element(position + 1))
        case nil: break
        }
    }

    /// Returns the offset of the closing quote.
    private mutating func readString(from start: Int, in text: Span<UInt8>) -> Int {
        var end = start
        while end < text.count, text[end] != UInt8(ascii: "\"") { end += text[end] == UInt8(ascii: "\\") ? 2 : 1 }
        if end < text.count, case .field(nil) = steps.last {
            let name = text.extracting(start..<end).extracting(first: Self.maxNameBytes)
            steps[steps.count - 1] = .field(String(copying: name))
        }
        return end
    }
}
