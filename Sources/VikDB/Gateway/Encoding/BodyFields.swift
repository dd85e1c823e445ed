import VikWire

/// Finds the named values in a body that is JSON, a form or a multipart form.
///
/// It is lenient, because it looks for mistakes: curl labels JSON as a form, and a shell may have eaten the quotes.
enum BodyFields {
    /// Called with each name and value. A name with a list of values is visited once for each.
    typealias Visitor = (_ name: ArraySlice<UInt8>, _ value: ArraySlice<UInt8>) throws(HTTPFailure) -> Void

    private static let partHeader: [UInt8] = Array(#"form-data; name=""#.utf8)
    /// No parameter is longer than a request's target, so the rest of a name or value need not be decoded.
    private static let maxDecodedBytes: Int = GatewayOptions.maxTargetBytes

    static func forEach(in body: [UInt8], _ visit: Visitor) throws(HTTPFailure) {
        // The bytes above ASCII are those of a byte order mark.
        var text = body.drop { $0 <= UInt8(ascii: " ") || $0 >= 0x80 || isQuote($0) }
        let isUTF16 = text.dropFirst().first == 0
        if isUTF16 { text.removeAll { $0 == 0 } }
        let isEncodedTwice = text.first { !isPunctuation($0) } == UInt8(ascii: "\\")
        if isEncodedTwice { text.removeAll { $0 == UInt8(ascii: "\\") } }
        if text.first == UInt8(ascii: "{") || text.first == UInt8(ascii: "[") {
            try forEach(inJSON: text, visit)
        } else if text.starts(with: "--".utf8) {
            try forEach(inParts: text, visit)
        } else {
            try forEach(inForm: text.drop { $0 == UInt8(ascii: "?") }, visit)
        }
    }

    /// A URL's query is such a form too.
    static func forEach(inForm form: ArraySlice<UInt8>, _ visit: Visitor) throws(HTTPFailure) {
        var rest = form
        while !rest.isEmpty {
            let field = rest.prefix { $0 != UInt8(ascii: "&") && !isLineBreak($0) }
            rest = rest.dropFirst(field.count + 1)
            let name = field.prefix { $0 != UInt8(ascii: "=") }
            // A name alone is meant to switch something on.
            let value = name.count < field.count ? field.dropFirst(name.count + 1) : ArraySlice("true".utf8)
            try visit(percentDecoded(name), percentDecoded(value))
        }
    }

    private static func percentDecoded(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let bytes = Array(text.prefix(maxDecodedBytes))
        return (PercentDecoding.decode(bytes.span) ?? bytes)[...]
    }

    /// Visits the fields at every depth, except for those that are null.
    private static func forEach(inJSON json: ArraySlice<UInt8>, _ visit: Visitor) throws(HTTPFailure) {
        var rest = json
        var name: ArraySlice<UInt8> = []
        while true {
            rest = rest.drop(while: isPunctuation)
            guard let first = rest.first else { return }
            let word = isQuote(first) ? takeString(from: &rest) : takeWord(from: &rest)
            rest = rest.drop { $0 <= UInt8(ascii: " ") }
            let isName = rest.first == UInt8(ascii: ":")
            let isNull = !isQuote(first) && word.elementsEqual("null".utf8)
            // Every word is visited, so that the visitor can limit the work.
            try visit(isName || isNull ? [] : name, word)
            guard isName else { continue }
            name = word
            // An object or an empty list has no value that would be visited under this name.
            let opening = rest.prefix(while: isPunctuation)
            if opening.contains(UInt8(ascii: "{")) || opening.contains(UInt8(ascii: "]")) { try visit(name, opening) }
        }
    }

    private static func takeWord(from rest: inout ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let word = rest.prefix { !isPunctuation($0) }
        rest = rest.dropFirst(word.count)
        return word
    }

    private static func takeString(from rest: inout ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let quote = rest.removeFirst()
        var end = rest.startIndex
        while end < rest.endIndex, rest[end] != quote { end += rest[end] == UInt8(ascii: "\\") ? 2 : 1 }
        let text = rest.prefix(end - rest.startIndex)
        rest = rest.dropFirst(text.count + 1)
        // An unterminated string may end in half an escape.
        guard text.endIndex == end, text.count <= maxDecodedBytes else { return text }
        let bytes = Array(text)
        let literal = JSONReader.StringLiteral(range: bytes.indices, hasEscapes: true)
        return ((try? JSONReader().unescaped(literal, bytes.span)) ?? bytes)[...]
    }

    /// Takes the first line of each part as its value.
    private static func forEach(inParts parts: ArraySlice<UInt8>, _ visit: Visitor) throws(HTTPFailure) {
        var rest = parts
        var name: ArraySlice<UInt8> = []
        var isValue = false
        while !rest.isEmpty {
            let line = rest.prefix { $0 != UInt8(ascii: "\n") }
            rest = rest.dropFirst(line.count + 1)
            let text = line.prefix { !isLineBreak($0) }
            try visit(isValue ? exchange(&name, with: []) : [], text)
            isValue = text.isEmpty
            let header = text.dropFirst("Content-Disposition: ".utf8.count)
            if header.starts(with: partHeader) { name = header.dropFirst(partHeader.count).prefix { !isQuote($0) } }
        }
    }

    private static func isQuote(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'") }

    private static func isLineBreak(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r") }

    private static func isPunctuation(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "{", "}", "[", "]", ",", ":": true
        default: byte <= UInt8(ascii: " ")
        }
    }
}
