import NIOCore

/// Base64 (RFC 4648). Each byte sequence has one encoding, apart from alphabet, padding and line breaks.
///
/// It works on the bytes of the request in place. Foundation's needs a String or Data for each text, and supports
/// neither the URL-safe alphabet nor optional padding.
package enum Base64 {
    package enum Alphabet {
        /// `+` and `/`: keys and values in JSON.
        case standard
        /// The URL-safe or the standard alphabet, but not a mix: keys in a request target.
        case either
    }

    package enum Failure: Error, Equatable {
        case length
        case character(offset: Int)
        case trailingBits

        package var sentence: String {
            switch self {
            case .length: "its length is invalid for Base64"
            case .character(let offset): "unexpected character at offset \(offset)"
            case .trailingBits: "its last character has non-zero padding bits"
            }
        }
    }

    /// The length of the padded encoding of `count` bytes.
    package static func encodedCount(_ count: Int) -> Int {
        (count + 2) / 3 * 4
    }

    /// The number of bytes that `text` decodes to if all its characters are valid.
    ///
    /// - Throws: ``Failure/length`` if the length is invalid for Base64.
    package static func decodedCount(_ text: Span<UInt8>) throws(Failure) -> Int {
        let digits = text.count - paddingCount(text)
        guard text.count % 4 == 0 || digits == text.count else { throw .length }
        guard digits % 4 != 1 else { throw .length }
        return digits * 3 / 4
    }

    /// Decodes `text` and appends the bytes to `output`.
    ///
    /// - Throws: if `text` is not valid Base64. `output` may then hold a partial result.
    package static func decode(
        _ text: Span<UInt8>, _ alphabet: Alphabet, into output: inout OutputSpan<UInt8>
    ) throws(Failure) {
        _ = try decodedCount(text)
        let digits = text.count - paddingCount(text)
        let table: [Int8] = alphabet == .either && isURLSafe(text) ? urlSafeValues : standardValues
        try table.withSpan { values throws(Failure) in try decode(text, digits, values, into: &output) }
    }

    /// Decodes a text that may be wrapped over several lines.
    package static func decode(_ text: Span<UInt8>, _ alphabet: Alphabet) throws(Failure) -> [UInt8] {
        do throws(Failure) {
            return try decodeLine(text, alphabet)
        } catch {
            guard let line = unwrapped(text) else { throw error }
            return try line.withSpan { line throws(Failure) in try decodeLine(line, alphabet) }
        }
    }

    /// Removes the line breaks that `base64` and many libraries insert. Call it only after a failure, so that other
    /// texts cost nothing.
    ///
    /// - Returns: nil if there are none, or if one comes first. So only an empty text decodes to no bytes.
    package static func unwrapped(_ text: Span<UInt8>) -> [UInt8]? {
        let line = text.withUnsafeBufferPointer { $0.filter { $0 != UInt8(ascii: "\n") && $0 != UInt8(ascii: "\r") } }
        guard line.count < text.count, line.first == text[0] else { return nil }
        return line
    }

    private static func decodeLine(_ text: Span<UInt8>, _ alphabet: Alphabet) throws(Failure) -> [UInt8] {
        let count = try decodedCount(text)
        // The initializer below would write the count to the storage that all empty arrays of the process share.
        guard count > 0 else { return [] }
        var failure: Failure?
        // `init(capacity:initializingWith:)` would look up the type of the array's storage on each call.
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, initializedCount in
            var output = OutputSpan(buffer: buffer, initializedCount: 0)
            do throws(Failure) {
                try decode(text, alphabet, into: &output)
            } catch {
                failure = error
            }
            initializedCount = output.finalize(for: buffer)
        }
        if let failure { throw failure }
        return bytes
    }

    /// - Parameters:
    ///   - digits: the length of `text` without its padding.
    ///   - values: maps each character to its six bits, or to ``notADigit``.
    private static func decode(
        _ text: Span<UInt8>, _ digits: Int, _ values: Span<Int8>, into output: inout OutputSpan<UInt8>
    ) throws(Failure) {
        let offset = decodeGroups(text.extracting(first: digits), values, into: &output)
        guard offset + 4 > digits else { throw firstInvalidCharacter(text, from: offset, values) }
        guard offset < digits else { return }
        // Two or three digits remain, which encode one or two bytes. Their unused bits must be zero.
        let a = values[Int(text[offset])]
        let b = values[Int(text[offset + 1])]
        let c = offset + 2 < digits ? values[Int(text[offset + 2])] : 0
        guard a | b | c >= 0 else { throw firstInvalidCharacter(text, from: offset, values) }
        output.append(UInt8(bitPattern: a << 2 | b >> 4))
        if offset + 2 < digits {
            guard c & 0b11 == 0 else { throw .trailingBits }
            output.append(UInt8(bitPattern: b << 4 | c >> 2))
        } else {
            guard b & 0b1111 == 0 else { throw .trailingBits }
        }
    }

    /// Decodes groups of four digits up to the first invalid one. The bounds are checked once, because checking each
    /// access takes longer than the decoding.
    ///
    /// - Returns: the number of digits decoded.
    private static func decodeGroups(
        _ text: Span<UInt8>, _ values: Span<Int8>, into output: inout OutputSpan<UInt8>
    ) -> Int {
        let groups = text.count / 4
        precondition(values.count == 256 && output.freeCapacity >= groups * 3)
        return output.withUnsafeMutableBufferPointer { target, count in
            guard let target = UnsafeMutableRawPointer(target.baseAddress) else { return 0 }
            var from = 0
            var to = count
            for _ in 0..<groups {
                let a = Int32(values[unchecked: Int(text[unchecked: from])])
                let b = Int32(values[unchecked: Int(text[unchecked: from &+ 1])])
                let c = Int32(values[unchecked: Int(text[unchecked: from &+ 2])])
                let d = Int32(values[unchecked: Int(text[unchecked: from &+ 3])])
                // A character that is no digit sets the sign.
                let bits = a << 18 | b << 12 | c << 6 | d
                guard bits >= 0 else { break }
                target.storeBytes(of: UInt8(truncatingIfNeeded: bits >> 16), toByteOffset: to, as: UInt8.self)
                target.storeBytes(
                    of: UInt16(truncatingIfNeeded: bits).bigEndian, toByteOffset: to &+ 1, as: UInt16.self)
                from &+= 4
                to &+= 3
            }
            count = to
            return from
        }
    }

    private static func firstInvalidCharacter(_ text: Span<UInt8>, from start: Int, _ values: Span<Int8>) -> Failure {
        var offset = start
        while values[Int(text[offset])] != notADigit { offset += 1 }
        return .character(offset: offset)
    }

    /// The trailing `=` characters, at most two. Any other `=` is an invalid character.
    private static func paddingCount(_ text: Span<UInt8>) -> Int {
        guard let last = text.indices.last, text[last] == padding else { return 0 }
        return last > 0 && text[last - 1] == padding ? 2 : 1
    }

    private static func isURLSafe(_ text: Span<UInt8>) -> Bool {
        for offset in text.indices where text[offset] == UInt8(ascii: "-") || text[offset] == UInt8(ascii: "_") {
            return true
        }
        return false
    }

    /// Appends the standard, padded encoding of `bytes`.
    package static func encode(_ bytes: Span<UInt8>, into buffer: inout ByteBuffer) {
        standardPairs.withSpan { encode(bytes, $0, isPadded: true, into: &buffer) }
    }

    /// Appends the URL-safe, unpadded encoding of `bytes`, which needs no percent-encoding anywhere in a target.
    package static func encodeForURL(_ bytes: Span<UInt8>, into buffer: inout ByteBuffer) {
        urlSafePairs.withSpan { encode(bytes, $0, isPadded: false, into: &buffer) }
    }

    private static func encode(
        _ bytes: Span<UInt8>, _ pairs: Span<UInt16>, isPadded: Bool, into buffer: inout ByteBuffer
    ) {
        precondition(pairs.count == 1 << 12)
        let (groups, left) = bytes.count.quotientAndRemainder(dividingBy: 3)
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: encodedCount(bytes.count)) { target in
            let bytes = bytes
            let pairs = pairs
            @inline(__always) func write(_ bits: Int, asGroup group: Int) {
                target.storeBytes(of: pairs[unchecked: bits >> 12], toByteOffset: 4 &* group, as: UInt16.self)
                target.storeBytes(of: pairs[unchecked: bits & 0xFFF], toByteOffset: 4 &* group &+ 2, as: UInt16.self)
            }
            // One load serves two groups, for as long as eight bytes remain.
            let loads: Int = max(bytes.count - 2, 0) / 6
            for load in 0..<loads {
                let word = bytes.bytes.unsafeLoadUnaligned(fromUncheckedByteOffset: 6 &* load, as: UInt64.self)
                write(Int(word.bigEndian >> 40), asGroup: 2 &* load)
                write(Int(word.bigEndian >> 16 & 0xFF_FFFF), asGroup: 2 &* load &+ 1)
            }
            for group in 2 * loads..<groups {
                let first = bytes.bytes.unsafeLoadUnaligned(fromUncheckedByteOffset: 3 &* group, as: UInt16.self)
                write(Int(first.bigEndian) << 8 | Int(bytes[unchecked: 3 &* group &+ 2]), asGroup: group)
            }
            guard left > 0 else { return 4 * groups }
            // One or two bytes remain. They are filled up with zeros, and the digits of those become padding.
            let high = Int(bytes[3 * groups])
            let middle = left == 2 ? Int(bytes[3 * groups + 1]) : 0
            write(high << 16 | middle << 8, asGroup: groups)
            let end = 4 * groups + left + 1
            let paddedEnd = 4 * groups + 4
            for offset in end..<paddedEnd { target[offset] = padding }
            return isPadded ? paddedEnd : end
        }
    }

    private static let padding = UInt8(ascii: "=")
    private static let notADigit: Int8 = -1
    private static let standardDigits = digits("+/")
    private static let urlSafeDigits = digits("-_")
    private static let standardPairs: [UInt16] = pairs(of: standardDigits)
    private static let urlSafePairs: [UInt16] = pairs(of: urlSafeDigits)
    private static let standardValues = values(of: standardDigits)
    private static let urlSafeValues = values(of: urlSafeDigits)

    private static func digits(_ last: String) -> [UInt8] {
        Array(("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789" + last).utf8)
    }

    /// Maps twelve bits to their two digits, in the order in which they are stored.
    private static func pairs(of digits: [UInt8]) -> [UInt16] {
        digits.flatMap { first in digits.map { (UInt16(first) << 8 | UInt16($0)).bigEndian } }
    }

    /// Maps each byte to its digit value, or to ``notADigit``.
    private static func values(of digits: [UInt8]) -> [Int8] {
        var values = [Int8](repeating: notADigit, count: 256)
        for (value, digit) in digits.enumerated() {
            values[Int(digit)] = Int8(value)
        }
        return values
    }
}
