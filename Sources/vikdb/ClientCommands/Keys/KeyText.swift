import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikCommandLine
import VikPlatform
import VikWire

/// The text encoding in which a command reads and prints keys or values.
package enum KeyEncoding: String, CaseIterable, ExpressibleByArgument {
    case text
    case base64
    case hex

    /// - Throws: ``CommandFailure`` if `text` is not valid in this encoding.
    package func bytes(of text: String) throws(CommandFailure) -> Data {
        switch self {
        case .text: return Data(text.utf8)
        case .base64:
            let digits = Array(text.utf8)
            guard let bytes = Data(base64Encoded: text) ?? (try? Data(Base64.decode(digits.span, .either))) else {
                throw CommandFailure("\"\(LogText.escaped(text))\" is not Base64", status: EX_USAGE)
            }
            return bytes
        case .hex:
            guard let bytes = Hex.decode(text.utf8).map({ Data($0) }) else {
                throw CommandFailure("\"\(LogText.escaped(text))\" is not hexadecimal", status: EX_USAGE)
            }
            return bytes
        }
    }

    /// Encodes bytes as a single line. The text encoding escapes invalid UTF-8 and characters that could mislead a
    /// reader in a terminal.
    package func text(of bytes: Data) -> String {
        var output = ByteBuffer()
        write(bytes, to: &output)
        return String(buffer: output)
    }

    /// Appends ``text(of:)`` to `output`.
    package func write(_ data: Data, to output: inout ByteBuffer) {
        data.withUnsafeBytes { bytes in
            switch self {
            case .text: Self.escape(bytes, to: &output)
            case .base64: Base64.encode(bytes.assumingMemoryBound(to: UInt8.self).span, into: &output)
            case .hex: output.writeString(Hex.encode(bytes))
            }
        }
    }

    /// In data that is not UTF-8, only ASCII can be shown as characters.
    private static func escape(_ bytes: UnsafeRawBufferPointer, to output: inout ByteBuffer) {
        let isText: Bool = (try? UTF8Span(validating: bytes.assumingMemoryBound(to: UInt8.self).span)) != nil
        let lookedUpBytes: Int = isText ? 0x80 : 0x100
        let replacements: [Replacement] = replacements
        output.writeText(atMost: TextWriter.maxEscapeBytes * bytes.count + Replacement.size) { text in
            var position: Int = 0
            while position < bytes.count {
                let byte = Int(bytes[position])
                if byte < lookedUpBytes {
                    text.write(first: replacements[byte].count, bytesOf: replacements[byte].word)
                    position = isText ? text.writePrintable(bytes, from: position + 1) : position + 1
                    continue
                }
                var decoder = UTF8()
                var rest = bytes[position...].makeIterator()
                guard case .scalarValue(let scalar) = decoder.decode(&rest) else { preconditionFailure("it is UTF-8") }
                let end: Int = position + UTF8.width(scalar)
                if scalar.isDeceptive {
                    text.write(string: code(of: scalar))
                } else {
                    text.write(bytes: UnsafeRawBufferPointer(rebasing: bytes[position..<end]))
                }
                position = end
            }
        }
    }

    private static func code(of scalar: Unicode.Scalar) -> String { "\\u{\(String(scalar.value, radix: 16))}" }

    /// The text for one byte. With a table of these, binary data causes no mispredicted branches.
    private struct Replacement {
        static let size: Int = 8

        let word: UInt64
        let count: Int

        init(_ text: String) {
            word = text.utf8.reversed().reduce(0) { $0 << 8 | UInt64($1) }
            count = text.utf8.count
        }
    }

    private static let replacements: [Replacement] = (UInt8.min ... .max).map { byte in
        switch Unicode.Scalar(byte) {
        case "\n": Replacement(#"\n"#)
        case "\t": Replacement(#"\t"#)
        case "\\": Replacement(#"\\"#)
        case "\u{80}"...: Replacement(#"\x"# + Hex.encode([byte]))
        case let scalar: Replacement(scalar.isDeceptive ? code(of: scalar) : String(scalar))
        }
    }
}

/// How a command prints what it has read.
enum OutputFormat: String, CaseIterable, ExpressibleByArgument {
    /// Human-readable lines.
    case text
    /// The node's response, or one JSON object per line.
    case json
    /// The bytes of values and nothing else.
    case raw
    case base64
    case hex

    /// The encoding of values in line-based output.
    var encoding: KeyEncoding {
        switch self {
        case .base64: .base64
        case .hex: .hex
        case .text, .json, .raw: .text
        }
    }
}

struct KeyFlags: ParsableArguments {
    @Option(
        name: .both("key-encoding"),
        help: .value("text|base64|hex", "Encoding of keys in input and output."))
    var keyEncoding = KeyEncoding.text

    /// - Throws: ``CommandFailure`` if `text` is not a valid key.
    func key(_ text: String) throws(CommandFailure) -> Data {
        let key = try keyEncoding.bytes(of: text)
        guard !key.isEmpty else { throw CommandFailure("the key is empty", status: EX_USAGE) }
        return key
    }
}
