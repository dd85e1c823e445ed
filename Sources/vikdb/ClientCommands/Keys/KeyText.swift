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
        var output: [UInt8] = []
        write(bytes, to: &output)
        return String(decoding: output, as: UTF8.self)
    }

    /// Appends ``text(of:)`` to `output`.
    package func write(_ bytes: Data, to output: inout [UInt8]) {
        switch self {
        case .text: bytes.withUnsafeBytes { Self.escape($0, to: &output) }
        case .base64: output += bytes.base64EncodedData()
        case .hex: output += bytes.withUnsafeBytes { Hex.encode($0) }.utf8
        }
    }

    /// Copies the runs between escapes whole. In data that is not UTF-8, only ASCII can be shown as characters.
    private static func escape(_ bytes: UnsafeRawBufferPointer, to output: inout [UInt8]) {
        let isText: Bool = (try? UTF8Span(validating: bytes.assumingMemoryBound(to: UInt8.self).span)) != nil
        var start: Int = 0
        var position: Int = 0
        while position < bytes.count {
            let byte: UInt8 = bytes[position]
            position += 1
            if byte >= 0x20, byte < 0x7F, byte != UInt8(ascii: "\\") { continue }
            let first: Int = position - 1
            var scalar = Unicode.Scalar(byte)
            if isText, byte >= 0x80 {
                var decoder = UTF8()
                var rest = bytes[first...].makeIterator()
                if case .scalarValue(let decoded) = decoder.decode(&rest) { scalar = decoded }
                position = first + UTF8.width(scalar)
                guard scalar.isDeceptive else { continue }
            }
            if start < first { output += UnsafeRawBufferPointer(rebasing: bytes[start..<first]) }
            start = position
            output.append(UInt8(ascii: "\\"))
            switch scalar {
            case "\n": output.append(UInt8(ascii: "n"))
            case "\t": output.append(UInt8(ascii: "t"))
            case "\\": output.append(byte)
            case _ where byte >= 0x80 && !isText:
                output.append(UInt8(ascii: "x"))
                appendDigits(of: scalar, to: &output)
            default:
                output.append(UInt8(ascii: "u"))
                output.append(UInt8(ascii: "{"))
                appendDigits(of: scalar, to: &output)
                output.append(UInt8(ascii: "}"))
            }
        }
        output += UnsafeRawBufferPointer(rebasing: bytes[start...])
    }

    /// In hexadecimal, without leading zeros.
    private static func appendDigits(of scalar: Unicode.Scalar, to output: inout [UInt8]) {
        var shift: Int = max(0, 31 - scalar.value.leadingZeroBitCount) & ~3
        while shift >= 0 {
            output.append(Hex.digit(UInt8(scalar.value >> shift & 0xF)))
            shift -= 4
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
