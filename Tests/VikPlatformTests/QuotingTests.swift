import Foundation
import Testing
import VikPlatform
import VikTestSupport
import VikWire

/// Quoted text means the same to its real reader, whatever follows a special character.
@Suite struct QuotingTests {
    private static let samples: [String] = {
        var random = SplitMix64(seed: 1)
        let pieces = [
            "'", "\"", "\\", "\u{301}", "\u{600}", "\u{200D}", " ", "$(echo x)", "`", "=", "/", "n", "*", "\n",
        ]
        return (0..<2_000).map { _ in (0..<6).map { _ in pieces.randomElement(using: &random)! }.joined() }
    }()

    @Test func shellReadsEachWordAsItWas() throws {
        try withTemporaryDirectory { directory in
            let lines = Self.samples.map { "printf '%s\\0' " + $0.shellQuoted }
            try Data(lines.joined(separator: "\n").utf8).write(to: URL(filePath: directory + "/script"))
            let output = Pipe()
            let shell = Process()
            shell.executableURL = URL(filePath: "/bin/sh")
            shell.arguments = [directory + "/script"]
            shell.standardOutput = output
            try shell.run()
            let words = try output.fileHandleForReading.readToEnd()?.split(separator: 0).map(Array.init)
            #expect(words == Self.samples.map { Array($0.utf8) })
        }
    }

    /// The escapes of log fields and of Prometheus's labels are a subset of JSON's.
    @Test func quotedFieldIsAJSONString() throws {
        for text in Self.samples {
            let decoded = try JSONDecoder().decode(String.self, from: Data("\"\(text.backslashEscaped)\"".utf8))
            #expect(decoded.utf8.elementsEqual(text.utf8))
            let field = try JSONDecoder().decode(String.self, from: Data(LogText.quoted(text + " ").utf8))
            #expect(field.utf8.elementsEqual(LogText.escaped(text + " ").utf8))
        }
    }

    @Test func pathIsSplitAtItsLastSlashByte() {
        let (directory, name) = "a/b/\u{301}c".splitAtLastSlash
        #expect(directory == "a/b/" && name == "\u{301}c" && "c".splitAtLastSlash.directory == nil)
    }
}
