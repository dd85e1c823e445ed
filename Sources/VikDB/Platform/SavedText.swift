/// Normalizes text files saved by editors and shells.
package enum SavedText {
    private static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

    /// The text in UTF-8, without byte order marks. PowerShell writes UTF-16 when output is redirected to a file.
    package static func plain(_ bytes: [UInt8]) -> [UInt8] {
        switch (bytes.first, bytes.dropFirst().first) {
        case (0xFF, 0xFE): plain(utf16: bytes) { low, high in UInt16(high) << 8 | UInt16(low) }
        case (0xFE, 0xFF): plain(utf16: bytes) { high, low in UInt16(high) << 8 | UInt16(low) }
        // Concatenated files have byte order marks in the middle too.
        default: bytes.contains(byteOrderMark[0]) ? bytes.replacing(byteOrderMark, with: []) : bytes
        }
    }

    private static func plain(utf16 bytes: [UInt8], _ unit: (UInt8, UInt8) -> UInt16) -> [UInt8] {
        let units = stride(from: 2, to: bytes.count - 1, by: 2).map { unit(bytes[$0], bytes[$0 + 1]) }
        return Array(String(decoding: units, as: UTF16.self).utf8)
    }
}
