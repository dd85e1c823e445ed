/// A block delimited by `-----BEGIN` and `-----END` lines.
struct PEMBlock {
    /// Such as `CERTIFICATE`.
    let label: String
    /// The block normalized for OpenSSL, including both delimiters. The END line is omitted if the file lacks it.
    let text: [UInt8]

    private static let lineBytes = 64

    /// Finds the blocks in a user-supplied file. Ignores whitespace and any text between blocks, such as the output of
    /// `openssl x509 -text`.
    static func all(in file: [UInt8]) -> [PEMBlock] {
        // PEM is ASCII, so dropping all other bytes undoes byte order marks and UTF-16.
        let text: [UInt8] = file.filter { (1..<0x80).contains($0) }
        let markers = text.split(separator: PEMMarker.dash).compactMap { PEMMarker($0, in: text) }
        return markers.indices.filter { markers[$0].isBegin }.map { place in
            let begin = markers[place]
            let next = markers.dropFirst(place + 1).first
            let body = text[begin.range.upperBound..<(next?.range.lowerBound ?? text.endIndex)]
            // A truncated block is returned too, because skipping it would hide the damage.
            let isWhole = next.map { !$0.isBegin && $0.label == begin.label && !body.contains(PEMMarker.dash) } ?? false
            return PEMBlock(label: begin.label, body: body, isWhole: isWhole)
        }
    }

    private init(label: String, body: ArraySlice<UInt8>, isWhole: Bool) {
        self.label = label
        let digits = body.filter { !" \t\r\n".utf8.contains($0) }
        var text = Array("-----BEGIN \(label)-----\n".utf8)
        for start in stride(from: 0, to: digits.count, by: Self.lineBytes) {
            text += digits[start..<min(start + Self.lineBytes, digits.count)] + [UInt8(ascii: "\n")]
        }
        self.text = isWhole ? text + Array("-----END \(label)-----\n".utf8) : text
    }

    var isCertificate: Bool { ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"].contains(label) }
    var isKey: Bool { label.hasSuffix("PRIVATE KEY") }
    /// Whether a key is password-protected. Only encrypted keys have headers, such as `Proc-Type: 4,ENCRYPTED`.
    var isEncrypted: Bool { label.hasPrefix("ENCRYPTED ") || text.contains(UInt8(ascii: ":")) }
}

/// The first or the last line of a block.
private struct PEMMarker {
    static let dash = UInt8(ascii: "-")
    private static let dashes = [dash, dash, dash, dash, dash]

    let isBegin: Bool
    let label: String
    /// The marker's range in the text, including its dashes.
    let range: Range<Int>

    /// - Parameter part: a slice of `text` between dashes.
    init?(_ part: ArraySlice<UInt8>, in text: [UInt8]) {
        isBegin = part.starts(with: "BEGIN ".utf8)
        let name = part.dropFirst(isBegin ? "BEGIN ".utf8.count : "END ".utf8.count)
        let before = text[..<part.startIndex]
        guard isBegin || part.starts(with: "END ".utf8), before.suffix(Self.dashes.count).elementsEqual(Self.dashes),
            text[part.endIndex...].starts(with: Self.dashes),
            // Otherwise the label could be anything, even part of a key.
            name.allSatisfy({ (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0) || " 0123456789".utf8.contains($0) })
        else { return nil }
        range = part.startIndex - Self.dashes.count..<part.endIndex + Self.dashes.count
        label = String(decoding: name, as: UTF8.self)
        // Ignore a marker that is merely mentioned in a comment.
        let neighbour = before.dropLast(Self.dashes.count).last { !" \t".utf8.contains($0) }
        if isBegin, let neighbour, !"\r\n-".utf8.contains(neighbour) { return nil }
    }
}
