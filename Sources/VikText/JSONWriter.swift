import NIOCore

/// Appends compact JSON to a buffer, and places the commas, colons and quotes. It allocates nothing but that buffer.
///
///     json.field("index", 7)
///     json.objects("items", items) { json, item in json.field("key", base64: item.key.span) }
///
/// The caller must end every object, array and string that it begins, and must write fields only in objects and
/// elements only in arrays. The writer checks neither, because it keeps no stack: its only state is whether a comma is
/// due. A document can therefore be written in parts, each by a new writer; see ``resume(afterValue:)``.
///
/// Names are written as they are, so they must need no escapes.
@usableFromInline
package struct JSONWriter {
    /// The most bytes that a name adds to its own: a comma, two quotes and a colon.
    private static let namePunctuationBytes: Int = 4
    /// The most bytes of a number: its digits, a sign and two quotes.
    private static let maxNumberBytes: Int = TextWriter.maxDigits + 3

    /// The output so far. Callers may append framing between documents, such as the size of an HTTP chunk.
    package var bytes: ByteBuffer
    /// Whether characters that could mislead the reader of a terminal are escaped too, although JSON allows them.
    package var escapesDeceptiveCharacters: Bool = true
    /// Whether the last output was a complete value, so that the next field or element needs a comma.
    private var isAfterValue: Bool = false

    /// Creates a writer that begins a document after the contents of `bytes`.
    package init(appendingTo bytes: ByteBuffer = ByteBuffer()) {
        self.bytes = bytes
    }

    /// - Parameter capacity: the expected size in bytes. The buffer grows if that does not suffice.
    package init(capacity: Int) {
        bytes = ByteBufferAllocator().buffer(capacity: capacity)
    }

    /// Returns one object with the fields that `fields` writes.
    package static func text(_ fields: (inout JSONWriter) -> Void) -> String {
        var json = JSONWriter()
        json.object(fields)
        return String(buffer: json.bytes)
    }

    // MARK: Objects and arrays

    /// - Parameter name: nil for a whole document, an element of an array, or the value after ``name(_:)``.
    @usableFromInline
    package mutating func beginObject(_ name: StaticString? = nil) { begin(name, with: "{") }
    @usableFromInline
    package mutating func endObject() { end(with: "}") }
    @usableFromInline
    package mutating func beginArray(_ name: StaticString? = nil) { begin(name, with: "[") }
    @usableFromInline
    package mutating func endArray() { end(with: "]") }

    package mutating func object(_ fields: (inout JSONWriter) -> Void) {
        beginObject()
        fields(&self)
        endObject()
    }

    package mutating func object(_ name: StaticString, _ fields: (inout JSONWriter) -> Void) {
        beginObject(name)
        fields(&self)
        endObject()
    }

    /// Writes an array. `element` must write exactly one value for each item.
    @inlinable
    package mutating func array<Item>(
        _ name: StaticString, _ items: some Sequence<Item>, _ element: (inout JSONWriter, Item) -> Void
    ) {
        beginArray(name)
        for item in items { element(&self, item) }
        endArray()
    }

    /// Writes an array with one object for each item.
    @inlinable
    package mutating func objects<Item>(
        _ name: StaticString, _ items: some Sequence<Item>, _ fields: (inout JSONWriter, Item) -> Void
    ) {
        beginArray(name)
        for item in items {
            beginObject()
            fields(&self, item)
            endObject()
        }
        endArray()
    }

    /// Ends a document with a newline. Another document may follow.
    package mutating func endLine() {
        bytes.writeText(atMost: 1) { $0.write("\n") }
        isAfterValue = false
    }

    // MARK: Fields

    package mutating func field(_ name: StaticString, _ flag: Bool) { writeValue(name, flag ? "true" : "false") }
    package mutating func nullField(_ name: StaticString) { writeValue(name, "null") }

    @inlinable
    package mutating func field(_ name: StaticString, _ number: some BinaryInteger) { writeNumber(name, number) }

    /// Writes nothing if `number` is nil.
    @inlinable
    package mutating func field(_ name: StaticString, ifPresent number: (some BinaryInteger)?) {
        if let number { writeNumber(name, number) }
    }

    /// Writes `null` if `text` is nil.
    package mutating func field(_ name: StaticString, _ text: String?) { writeString(name, text) }

    /// Writes nothing if `text` is nil.
    package mutating func field(_ name: StaticString, ifPresent text: String?) {
        if text != nil { writeString(name, text) }
    }

    /// Writes a number as a string, for readers that would round a number of 64 bits.
    @inlinable
    package mutating func field(_ name: StaticString, quoted number: some BinaryInteger) {
        writeNumber(name, number, isQuoted: true)
    }

    /// Writes a number that is already text, such as one with a fraction.
    package mutating func field(_ name: StaticString, decimal text: String) {
        self.name(name)
        bytes.writeString(text)
        isAfterValue = true
    }

    package mutating func field(_ name: StaticString, base64 data: Span<UInt8>) {
        beginString(name)
        appendBase64(data)
        endString()
    }

    /// Writes a string whose contents `contents` appends to the buffer. They must need no escapes.
    package mutating func field(_ name: StaticString, unescaped contents: (inout ByteBuffer) -> Void) {
        beginString(name)
        contents(&bytes)
        endString()
    }

    package mutating func field(_ name: StaticString, strings: some Sequence<String>) {
        array(name, strings) { json, text in json.element(text) }
    }

    /// Begins a field. Its value must follow, written like an element of an array.
    package mutating func name(_ name: StaticString) {
        write(name, valueBytes: 0) { _ in }
        isAfterValue = false
    }

    /// Like ``name(_:)``, for a name that is known only at run time.
    package mutating func name(escaping name: String) {
        element(name)
        bytes.writeText(atMost: 1) { $0.write(":") }
        isAfterValue = false
    }

    // MARK: Elements of arrays

    @inlinable
    package mutating func element(_ number: some BinaryInteger) { writeNumber(nil, number) }
    package mutating func element(_ text: String) { writeString(nil, text) }
    package mutating func nullElement() { writeValue(nil, "null") }

    package mutating func element(base64 data: Span<UInt8>) {
        beginString()
        appendBase64(data)
        endString()
    }

    // MARK: Documents in parts

    /// Continues a document whose beginning this writer has not written itself. A part that begins inside a string, or
    /// with the end of an object or array, does not need this.
    ///
    /// - Parameter afterValue: whether the open object or array has a field or element already.
    package mutating func resume(afterValue: Bool) { isAfterValue = afterValue }

    package mutating func beginString(_ name: StaticString? = nil) { begin(name, with: "\"") }
    package mutating func endString() { end(with: "\"") }

    /// Appends to the open string. Every piece but the last must have a multiple of three bytes, or it would be padded.
    package mutating func appendBase64(_ piece: Span<UInt8>) { Base64.encode(piece, into: &bytes) }

    /// Appends JSON that the caller has punctuated, and that ends after a value or inside a string. It saves the
    /// hottest responses one write for each constant field.
    package mutating func appendEncoded(_ json: StaticString) { end(with: json) }

    // MARK: Output

    /// Writes any comma that is due, the name and at most `valueBytes` of a value, with one check of the buffer.
    @inline(__always)
    private mutating func write(_ name: StaticString?, valueBytes: Int, _ value: (inout TextWriter) -> Void) {
        let needsComma = isAfterValue
        let nameBytes = name?.utf8CodeUnitCount ?? 0
        bytes.writeText(atMost: nameBytes + Self.namePunctuationBytes + valueBytes) { text in
            if needsComma { text.write(",") }
            if let name {
                text.write("\"")
                text.write(name)
                text.write("\":")
            }
            value(&text)
        }
        isAfterValue = true
    }

    @inline(__always)
    private mutating func begin(_ name: StaticString?, with opening: StaticString) {
        write(name, valueBytes: opening.utf8CodeUnitCount) { $0.write(opening) }
        isAfterValue = false
    }

    @inline(__always)
    private mutating func end(with closing: StaticString) {
        bytes.writeText(atMost: closing.utf8CodeUnitCount) { $0.write(closing) }
        isAfterValue = true
    }

    private mutating func writeValue(_ name: StaticString?, _ literal: StaticString) {
        write(name, valueBytes: literal.utf8CodeUnitCount) { $0.write(literal) }
    }

    @inlinable
    mutating func writeNumber(_ name: StaticString?, _ number: some BinaryInteger, isQuoted: Bool = false) {
        writeNumber(name, magnitude: UInt64(number.magnitude), isNegative: number < 0, isQuoted: isQuoted)
    }

    @usableFromInline
    mutating func writeNumber(_ name: StaticString?, magnitude: UInt64, isNegative: Bool, isQuoted: Bool) {
        write(name, valueBytes: Self.maxNumberBytes) { text in
            if isQuoted { text.write("\"") }
            if isNegative { text.write("-") }
            text.write(decimal: magnitude)
            if isQuoted { text.write("\"") }
        }
    }

    private mutating func writeString(_ name: StaticString?, _ string: String?) {
        guard var string else { return writeValue(name, "null") }
        let isWritten = string.withUTF8 { utf8 in
            // Most strings are plain ASCII, and are copied in one piece.
            guard utf8.allSatisfy(Self.needsNoEscape) else { return false }
            write(name, valueBytes: utf8.count + 2) { text in
                text.write("\"")
                text.write(bytes: UnsafeRawBufferPointer(utf8))
                text.write("\"")
            }
            return true
        }
        guard !isWritten else { return }
        write(name, valueBytes: 0) { _ in }
        bytes.writeQuoted(string, escapesDeceptiveCharacters: escapesDeceptiveCharacters)
    }

    private static func needsNoEscape(_ byte: UInt8) -> Bool {
        let isPrintable = byte >= UInt8(ascii: " ") && byte <= UInt8(ascii: "~")
        return isPrintable && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "\\")
    }
}

extension ByteBuffer {
    /// Writes a JSON string. Deceptive characters are escaped by default, because people read responses and logs in
    /// terminals. Control characters always are.
    fileprivate mutating func writeQuoted(_ text: String, escapesDeceptiveCharacters: Bool) {
        writeInteger(UInt8(ascii: "\""))
        for scalar in text.unicodeScalars {
            let needsCode = escapesDeceptiveCharacters ? scalar.isDeceptive : scalar < " "
            switch scalar {
            case "\"", "\\": writeMultipleIntegers(UInt8(ascii: "\\"), UInt8(ascii: scalar))
            case "\n": writeStaticString(#"\n"#)
            case "\r": writeStaticString(#"\r"#)
            case "\t": writeStaticString(#"\t"#)
            case _ where needsCode:
                writeString("\\u" + Hex.encode([UInt8(scalar.value >> 8), UInt8(scalar.value & 0xFF)]))
            default: writeBytes(scalar.utf8)
            }
        }
        writeInteger(UInt8(ascii: "\""))
    }
}
