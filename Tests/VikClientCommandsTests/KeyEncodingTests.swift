import Foundation
import Testing
import VikClientCommands

/// Keys and values as `-key-encoding` reads and prints them.
@Suite struct KeyEncodingTests {
    @Test(arguments: [KeyEncoding.base64, .hex]) func everyByteSurvivesARoundTrip(encoding: KeyEncoding) throws {
        let bytes = Data(0...255)
        #expect(try encoding.bytes(of: encoding.text(of: bytes)) == bytes)
    }

    @Test(arguments: ["+/8=", "+/8", "-_8=", "-_8", "+/\n8="])
    func base64MayBeURLSafeUnpaddedOrWrapped(text: String) throws {
        #expect(try KeyEncoding.base64.bytes(of: text) == Data([0xFB, 0xFF]))
    }

    @Test(arguments: [(KeyEncoding.base64, "a"), (.base64, "+_8="), (.hex, "abc"), (.hex, "0x"), (.hex, "１２")])
    func invalidTextIsAUsageError(encoding: KeyEncoding, text: String) throws {
        let failure = try #require(throws: CommandFailure.self) { try encoding.bytes(of: text) }
        #expect(failure.status == EX_USAGE)
    }

    @Test func textShowsEveryByteOnOneHarmlessLine() {
        let cases: [([UInt8], String)] = [
            ([], ""), (Array("a: é\n\tb\\".utf8), #"a: é\n\tb\\"#),
            ([0, 0x0D, 0x1B, 0x7F], #"\u{0}\u{d}\u{1b}\u{7f}"#),
            (Array("\u{85}😀\u{202E}z\u{61C}".utf8), #"\u{85}😀\u{202e}z\u{61c}"#),
            (Array("é\n".utf8) + [0xFF, 0x41, 0], #"\xc3\xa9\n\xffA\u{0}"#), ([0xE2, 0x80], #"\xe2\x80"#),
        ]
        for (bytes, text) in cases { #expect(KeyEncoding.text.text(of: Data(bytes)) == text) }
    }

    @Test func aCharacterIsShownTheSameAtEveryPositionOfALongText() {
        for character in (0...0xFF).map({ String(Unicode.Scalar($0)!) }) + ["\u{202E}", "😀"] {
            let alone = KeyEncoding.text.text(of: Data(character.utf8))
            for position in 0...20 {
                let before = String(repeating: "~", count: position)
                let after = String(repeating: " ", count: 20 - position)
                let text = KeyEncoding.text.text(of: Data((before + character + after).utf8))
                #expect(text == before + alone + after)
            }
        }
    }

    @Test func base64AgreesWithFoundationAtEveryLength() {
        for count in 0...40 {
            let bytes = Data((0..<count).map { UInt8(truncatingIfNeeded: 251 - 37 * $0) })
            #expect(KeyEncoding.base64.text(of: bytes) == bytes.base64EncodedString())
        }
    }
}
