/// Cuts the exports of Consul and etcd, which are single JSON documents, into one object per key. It holds only the
/// current object, so a document may be of any size.
package struct DocumentSplitter {
    package enum Format {
        /// An array of objects, as from `consul kv export`.
        case array
        /// An object with such an array in `kvs`, as from `etcdctl get -w json`.
        case etcd

        /// Nil for JSON lines.
        ///
        /// - Parameter start: the first bytes of the input.
        package init?(start: [UInt8]) {
            let text = start.dropFirst(start.starts(with: "\u{FEFF}".utf8) ? 3 : 0).filter { !$0.isJSONSpace }
            if text.first == UInt8(ascii: "[") {
                self = .array
            } else if ["header", "kvs", "count", "more"].contains(where: { text.starts(with: #"{"\#($0)":"#.utf8) }) {
                self = .etcd
            } else {
                return nil
            }
        }
    }

    package struct Failure: Error {
        package let sentence: String
    }

    /// The largest key and value in Base64, with every slash escaped.
    package static let maxObjectBytes = 4 << 20

    package let format: Format
    /// The number of the current line, from 1.
    package private(set) var line = 1
    /// Whether etcd has left keys out.
    package private(set) var isPartial = false
    private var depth = 0
    private var (isInString, isEscaped) = (false, false)
    /// The object being read; empty between objects.
    private var object: [UInt8] = []
    /// The last bytes outside the objects, without white space.
    private var recent: [UInt8] = []
    /// The depth of the elements of the array that is being read, if one is.
    private var elementDepth: Int?

    package init(_ format: Format) {
        self.format = format
    }

    /// - Returns: the object that this byte completes, if any.
    package mutating func take(_ byte: UInt8) throws(Failure) -> [UInt8]? {
        if byte == UInt8(ascii: "\n") { line += 1 }
        let isStructure = !isInString
        if isInString {
            isInString = isEscaped || byte != UInt8(ascii: "\"")
            isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
        } else {
            isInString = byte == UInt8(ascii: "\"")
        }
        guard object.isEmpty else { return try extendObject(byte, isStructure: isStructure) }
        // The bytes of a byte order mark are above ASCII.
        guard !isStructure || !byte.isJSONSpace && (depth > 0 || byte < 0x80) else { return nil }
        if isStructure { try follow(byte) }
        if object.isEmpty { recent = recent.suffix(15) + [byte] }
        if depth == 1, endsWith(#""more":t"#) { isPartial = true }
        return nil
    }

    /// Call this at the end of the input.
    package func finish() throws(Failure) {
        guard depth == 0 else { throw Failure(sentence: "the input ends in the middle of its JSON document") }
    }

    private mutating func extendObject(_ byte: UInt8, isStructure: Bool) throws(Failure) -> [UInt8]? {
        guard object.count < Self.maxObjectBytes else { throw Failure(sentence: "a key or its value is too long") }
        object.append(byte)
        if isStructure { depth += byte.depthChange }
        guard depth == elementDepth else { return nil }
        recent = [byte]
        return exchange(&object, with: [])
    }

    private mutating func follow(_ byte: UInt8) throws(Failure) {
        let opening = UInt8(ascii: format == .array ? "[" : "{")
        guard depth > 0 || byte == opening else { throw Failure(sentence: "other text follows the JSON document") }
        if depth == elementDepth {
            switch (Unicode.Scalar(recent.last ?? 0), Unicode.Scalar(byte)) {
            case ("[", "{"), (",", "{"): object = [byte]
            case ("}", ","): break
            case ("[", "]"), ("}", "]"): elementDepth = nil
            case (",", "]"): throw Failure(sentence: "a comma follows the last element of the array: remove it")
            default: throw Failure(sentence: "expected an array of objects, with one comma between them")
            }
        } else if byte == UInt8(ascii: "["), format == .array ? depth == 0 : depth == 1 && endsWith(#""kvs":"#) {
            elementDepth = depth + 1
        }
        depth += byte.depthChange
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
