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
            let byteOrderMark = "\u{FEFF}".utf8
            let content = start.dropFirst(start.starts(with: byteOrderMark) ? byteOrderMark.count : 0)
            let text = content.filter { !$0.isJSONSpace }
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

    /// Enough to recognize the names of etcd's fields.
    private static let recentBytes: Int = 16

    package let format: Format
    /// The number of the current line, from 1.
    package private(set) var line = 1
    /// Whether etcd has left keys out.
    package private(set) var isPartial = false
    /// Whether etcd says that it has found keys, whether or not it lists them.
    package private(set) var hasCount: Bool = false
    private var depth = 0
    private var isInString = false
    private var isEscaped = false
    /// The object being read; empty between objects.
    package private(set) var object: [UInt8] = []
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
        trackString(byte)
        guard object.isEmpty else { return try extendObject(byte, isStructure: isStructure) }
        if isStructure {
            // The bytes of a byte order mark are above ASCII.
            let isByteOrderMark = depth <= 0 && byte >= 0x80
            if byte.isJSONSpace || isByteOrderMark { return nil }
            try follow(byte)
        }
        if object.isEmpty { recent = recent.suffix(Self.recentBytes - 1) + [byte] }
        if depth == 1, endsWith(#""more":t"#) { isPartial = true }
        if depth == 1, UInt8(ascii: "1")...UInt8(ascii: "9") ~= byte, !hasCount {
            let digit = String(Unicode.Scalar(byte))
            hasCount = endsWith(#""count":"# + digit) || endsWith(#""count":""# + digit)
        }
        return nil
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

    /// Handles a byte that is outside all strings and all objects of the array.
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
        } else if byte == UInt8(ascii: "["), isBeforeArrayOfKeys {
            elementDepth = depth + 1
        }
        depth += byte.depthChange
    }

    private var isBeforeArrayOfKeys: Bool {
        switch format {
        case .array: depth == 0
        case .etcd: depth == 1 && endsWith(#""kvs":"#)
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
