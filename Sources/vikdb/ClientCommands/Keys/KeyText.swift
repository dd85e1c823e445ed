import ArgumentParser
import FoundationEssentials
import Glibc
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
        switch self {
        case .text: Self.line(of: bytes)
        case .base64: bytes.base64EncodedString()
        case .hex: Hex.encode(bytes)
        }
    }

    /// Appends ``text(of:)`` to `output`, with a fast path for plain text, the common case.
    package func write(_ bytes: Data, to output: inout Data) {
        if self == .text, Self.isPlain(bytes) {
            output.append(bytes)
        } else {
            output.append(contentsOf: text(of: bytes).utf8)
        }
    }

    /// Whether all bytes are printable ASCII that needs no escape.
    private static func isPlain(_ bytes: Data) -> Bool {
        bytes.withUnsafeBytes { $0.allSatisfy { (0x20...0x7E).contains($0) && $0 != UInt8(ascii: "\\") } }
    }

    private static func line(of bytes: Data) -> String {
        if isPlain(bytes) { return String(decoding: bytes, as: UTF8.self) }
        guard let text = String(validating: bytes, as: UTF8.self) else {
            return bytes.map(escaped(byte:)).joined()
        }
        return text.unicodeScalars.map(escaped(_:)).joined()
    }

    /// For a byte of data that is not UTF-8, where only ASCII can be shown as characters.
    private static func escaped(byte: UInt8) -> String {
        byte < 0x80 ? escaped(UnicodeScalar(byte)) : "\\x" + Hex.encode([byte])
    }

    private static func escaped(_ scalar: UnicodeScalar) -> String {
        switch scalar {
        case "\n": "\\n"
        case "\t": "\\t"
        case "\\": "\\\\"
        case _ where scalar.isDeceptive: "\\u{\(String(scalar.value, radix: 16))}"
        default: String(scalar)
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
