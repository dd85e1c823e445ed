import Foundation
import Testing
import VikNetwork
import VikTestSupport

@Suite struct TokenFileTests {
    private static let token = "root.0123456789abcdefghijklmnopqrstuvwxyz"

    private static func withFile(_ bytes: some Sequence<UInt8>, mode: Int = 0o600, _ body: (String) throws -> Void)
        throws
    {
        try withTemporaryDirectory { directory in
            let path = directory + "/token"
            try #require(
                FileManager.default.createFile(
                    atPath: path, contents: Data(bytes), attributes: [.posixPermissions: mode]))
            try body(path)
        }
    }

    private static let utf16: [UInt8] = [0xFF, 0xFE] + (token + "\r\n").utf8.flatMap { [$0, 0] }

    @Test(arguments: [Array(token.utf8), Array("\u{FEFF} \(token)\r\n\r\n".utf8), utf16])
    func howAFileWasSavedDoesNotMatter(bytes: [UInt8]) throws {
        try Self.withFile(bytes) { path throws in
            #expect(try TokenFile.clientToken(at: path) == Self.token)
            #expect(try TokenFile.rootToken(at: path) == TokenFile.rootToken(Array(Self.token.utf8)))
        }
    }

    @Test func fileInAnotherEncodingIsRejectedWithTheCause() throws {
        try Self.withFile([0x23, 0xE9, 0x0A] + Self.token.utf8) { path in
            let failure = #expect(throws: PrivateFile.Failure.self) { try TokenFile.rootToken(at: path) }
            #expect(failure?.description.contains("save it as UTF-8") == true)
        }
    }

    @Test func onlyTheRootTokenFileMayBeEmpty() throws {
        try Self.withFile("\n".utf8) { path in
            #expect(throws: PrivateFile.Failure.self) { try TokenFile.clientToken(at: path) }
        }
        try Self.withFile("\n".utf8) { path throws in #expect(try TokenFile.rootToken(at: path) == nil) }
    }

    private static let unsafeRootTokens: [(String, Int)] = [
        ("root.short", 0o600), ("root." + String(repeating: "changeme", count: 4), 0o600),
        (token + "\n" + token, 0o600),
        (String(token.dropFirst(5)), 0o600), (token, 0o644),
    ]

    @Test(arguments: unsafeRootTokens)
    func aWeakOrExposedRootTokenIsRejectedWithoutBeingQuoted(text: String, mode: Int) throws {
        try Self.withFile(text.utf8, mode: mode) { path in
            let error = #expect(throws: PrivateFile.Failure.self) { try TokenFile.rootToken(at: path) }
            #expect(error?.description.contains(text.suffix(8)) == false)
        }
    }
}
