import VikWire

/// Cuts saved keys into one JSON object for each key. It holds only the current object, so the input may be of any
/// size, and it ignores how that is divided into lines.
package struct DocumentSplitter {
    /// The largest key and value in Base64, with every slash escaped.
    package static let maxObjectBytes: Int = 4 << 20

    /// Enough to recognize the names of etcd's fields.
    private static let recentBytes: Int = 16

    package let format: SavedKeys
    /// The line in which the current object has begun, or else the current line. The first is 1.
    package private(set) var line: Int = 1
    /// Whether etcd has left keys out.
    package private(set) var isPartial: Bool = false
    /// Whether etcd says that it has found keys, whether or not it lists them.
    package private(set) var hasCount: Bool = false
    /// The object being read; empty between objects.
    package private(set) var object: [UInt8] = []
    /// The line breaks that ``line`` does not count yet.
    private var objectLines: Int = 0
    private var depth: Int = 0
    private var isInString: Bool = false
    private var isEscaped: Bool = false
    /// The last bytes outside the objects, without white space.
    private var recent: [UInt8] = []
    /// The depth at which objects are keys, while there is one.
    private var elementDepth: Int?

    package init(_ format: SavedKeys) {
        self.format = format
        if format == .records { elementDepth = 0 }
    }

    /// Consumes bytes from `offset` on, up to the end of the next object.
    ///
    /// - Returns: that object; nil if it needs more bytes.
    package mutating func next(in bytes: Span<UInt8>, from offset: inout Int) throws(MalformedKeys) -> [UInt8]? {
        while object.isEmpty {
            guard offset < bytes.count else { return nil }
            line += exchange(&objectLines, with: 0)
            try takeBetweenObjects(bytes[offset])
            offset += 1
        }
        let start: Int = offset
        while offset < bytes.count, depth != elementDepth {
            let byte: UInt8 = bytes[offset]
            offset += 1
            // Most bytes are digits of Base64.
            if isInString, !isEscaped, byte > UInt8(ascii: "\""), byte != UInt8(ascii: "\\") { continue }
            if byte == UInt8(ascii: "\n") { objectLines += 1 }
            if !isInString { depth += byte.depthChange }
            trackString(byte)
        }
        bytes.extracting(start..<offset).withUnsafeBufferPointer { object.append(contentsOf: $0) }
        guard object.count <= Self.maxObjectBytes else { throw .malformed("its object is too long, or has no end") }
        guard depth == elementDepth else { return nil }
        recent = [UInt8(ascii: "}")]
        return exchange(&object, with: [])
    }

    /// Call this at the end of the input.
    package func finish() throws(MalformedKeys) {
        guard depth == 0 else {
            throw .malformed(
                format == .records ? "its object has no end" : "the input ends in the middle of its JSON document")
        }
    }

    private mutating func takeBetweenObjects(_ byte: UInt8) throws(MalformedKeys) {
        if byte == UInt8(ascii: "\n") { line += 1 }
        let isStructure: Bool = !isInString
        trackString(byte)
        if isStructure {
            // Files that were joined have byte order marks in the middle.
            let isByteOrderMark: Bool = depth <= 0 && [0xEF, 0xBB, 0xBF].contains(byte)
            if byte.isJSONSpace || isByteOrderMark { return }
            if format == .records { return try takeBetweenRecords(byte) }
            try takeFromDocument(byte)
        }
        if object.isEmpty { recent = recent.suffix(Self.recentBytes - 1) + [byte] }
        if depth == 1, endsWith(#""more":t"#) { isPartial = true }
        if depth == 1, UInt8(ascii: "1")...UInt8(ascii: "9") ~= byte, !hasCount {
            let digit = String(Unicode.Scalar(byte))
            hasCount = endsWith(#""count":"# + digit) || endsWith(#""count":""# + digit)
        }
    }

    private mutating func takeBetweenRecords(_ byte: UInt8) throws(MalformedKeys) {
        switch Unicode.Scalar(byte) {
        case "{":
            object = [byte]
            depth = 1
        // Lines that were cut from an array keep their commas.
        case ",": break
        default: throw .malformed(ImportRecord.form)
        }
    }

    /// Handles a byte that is outside all strings and all objects of the array.
    private mutating func takeFromDocument(_ byte: UInt8) throws(MalformedKeys) {
        let opening = UInt8(ascii: format == .array ? "[" : "{")
        guard depth > 0 || byte == opening else { throw .malformed("other text follows the JSON document") }
        if depth == elementDepth {
            switch (Unicode.Scalar(recent.last ?? 0), Unicode.Scalar(byte)) {
            case ("[", "{"), (",", "{"): object = [byte]
            case ("}", ","): break
            case ("[", "]"), ("}", "]"): elementDepth = nil
            case (",", "]"): throw .malformed("a comma follows the last element of the array: remove it")
            default: throw .malformed("expected an array of objects, with one comma between them")
            }
        } else if byte == UInt8(ascii: "["), format == .array ? depth == 0 : depth == 1 && endsWith(#""kvs":"#) {
            elementDepth = depth + 1
        }
        depth += byte.depthChange
    }

    /// Notes whether the bytes after this one are inside a string.
    private mutating func trackString(_ byte: UInt8) {
        if !isInString {
            isInString = byte == UInt8(ascii: "\"")
        } else if isEscaped {
            isEscaped = false
        } else if byte == UInt8(ascii: "\\") {
            isEscaped = true
        } else if byte == UInt8(ascii: "\"") {
            isInString = false
        }
    }

    private func endsWith(_ text: String) -> Bool { recent.suffix(text.utf8.count).elementsEqual(text.utf8) }
}

extension UInt8 {
    fileprivate var isJSONSpace: Bool { self == 0x20 || self == 0x0A || self == 0x0D || self == 0x09 }

    fileprivate var depthChange: Int {
        switch Unicode.Scalar(self) {
        case "{", "[": 1
        case "}", "]": -1
        default: 0
        }
    }
}
