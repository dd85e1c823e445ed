import NIOCore
import Testing
import VikDB

/// The responses that `vikdb scan` accepts from a node, which may run a newer build.
@Suite struct RangeAnswerTests {
    private static let page = """
        {"success":true,"new":{"a":["}",{"b":-1.5e3}],"c":null},"items":[{"key":"YQ==","value":"","more":[],"version":7},
        {"key":"Yg==","version":18446744073709551615}],"index":9,"more":true,"next":"Yw==","next_path":"/kv/range?x\\u0026y"}
        """

    @Test func fieldsOfLaterBuildsAreSkipped() throws {
        let answer = try #require(RangeAnswer(ByteBuffer(string: Self.page)))
        #expect(answer.items.map(\.key) == [Array("a".utf8), Array("b".utf8)])
        #expect(answer.items.map(\.value) == [[], nil])
        #expect(answer.items.map(\.version) == [7, .max])
        #expect(answer.nextPath == "/kv/range?x&y")
        #expect(
            RangeAnswer(ByteBuffer(string: #"{"success":true,"count":5000000000,"index":1}"#))?.count == 5_000_000_000)
    }

    /// Nothing that a node or proxy sends crashes the program.
    @Test func whatIsNoAnswerIsRefused() {
        let texts = [
            "", "{}", "[]", "<html>", #"{"error":"no"}"#, #"{"items":[{"key":"a"}]}"#, #"{"items":{}}"#,
            #"{"items":[{}]}"#,
            #"{"items":[{"key":"YQ=="}]}"#, #"{"items":[{"version":1}]}"#, #"{"new":},"items":[]}"#,
            #"{"new":,"count":1}"#,
        ]
        for text in texts {
            #expect(RangeAnswer(ByteBuffer(string: text)) == nil, "\(text)")
        }
        let bytes = Array(Self.page.utf8)
        for position in bytes.indices {
            #expect(RangeAnswer(ByteBuffer(bytes: bytes[..<position])) == nil)
            for byte in Array(#"{}[]",:\0 x"#.utf8) + [0, 0xFF] {
                var changed = bytes
                changed[position] = byte
                _ = RangeAnswer(ByteBuffer(bytes: changed))
            }
        }
    }
}
