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
}
