import FoundationEssentials

/// Reads the text of files that people edit, without the byte order marks that concatenated ones have in the middle.
package enum SavedText {
    /// Why a result is nil.
    package static let objection: String =
        "it is not text in UTF-8 or, unless it is piped, in UTF-16 with a byte order mark; save it as UTF-8"

    /// A regular file in UTF-8, or in the UTF-16 that PowerShell writes when output is redirected.
    package static func read(_ path: String) -> String? {
        var encoding: String.Encoding = .utf8
        return (try? String(contentsOfFile: path, usedEncoding: &encoding))?.replacing("\u{FEFF}", with: "")
    }

    package static func decode(utf8 bytes: some Sequence<UInt8>) -> String? {
        String(validating: bytes, as: UTF8.self)?.replacing("\u{FEFF}", with: "")
    }
}
