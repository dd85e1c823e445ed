import Foundation
import NIOCore
import Testing
import VikClient
import VikClientCommands
import VikGateway

/// The readers of JSON other than those of requests.
enum JSONProperties {
    static var all: [FuzzProperty] { [syntax, folderFile, response] }

    /// Foundation rejects deeper nesting, although the grammar allows it.
    private static let maxBrackets: Int = 500

    /// Foundation accepts it too.
    private static var syntax: FuzzProperty {
        let samples: [String] = [#"{"a": [1, -0.5e+10, true, null], "é\n\u00e9": {}}"#, #"[[], "\"", false]"#, "0"]
        return FuzzProperty("syntax", samples: bytes(of: samples), rejection: FuzzProperty.Rejection.self) { input in
            guard JSONSyntax.isValid(input.span) else { throw FuzzProperty.Rejection() }
            guard input.count(where: "[{".utf8.contains) <= maxBrackets else { return }
            // Foundation tells a text's encoding from its first four bytes.
            let text = Data(Array("    ".utf8) + input)
            try #require((try? JSONDecoder().decode(AnyValue.self, from: text)) != nil)
        }
    }

    private struct AnyValue: Decodable {
        init(from decoder: any Decoder) {}
    }

    /// Foundation reads the same keys and values.
    private static var folderFile: FuzzProperty {
        let samples: [String] = [
            "{\r\n  \"a/b\": \"one\\ntwo\",\r\n  \"a/é\": \"\"\r\n}\r\n", #"{"a\/\ud83d\ude00":"\u0000\""}"#,
            "\u{FEFF}{}",
        ]
        let utf16: [UInt8] = [0xFF, 0xFE] + #"{"a/b":"é"}"#.utf16.flatMap { [UInt8($0), 0] }
        return FuzzProperty("folder file", samples: bytes(of: samples) + [utf16], rejection: CommandFailure.self) {
            input in
            let pairs = try FolderFile(input, path: "file", in: nil).pairs
            try #require(pairs.allSatisfy { $0.key.contains(UInt8(ascii: "/")) })
            try #require(Set(pairs.map(\.key)).count == pairs.count)
            let object = try JSONDecoder().decode([String: String].self, from: Data(input))
            // Strings that differ only in their normalization are one key to Foundation.
            guard object.count == pairs.count else { return }
            let expected: [[UInt8]: [UInt8]] = Dictionary(
                uniqueKeysWithValues: object.map { (Array($0.key.utf8), Array($0.value.utf8)) })
            try #require(pairs.allSatisfy { expected[$0.key] == $0.value })
        }
    }

    /// What was read is the same after Foundation has written it again.
    private static var response: FuzzProperty {
        let samples: [String] = [
            #"{"items":[{"key":"YQ==","version":18446744073709551615},{"key":"","number":-7}],"next":"/kv?a=\u0062"}"#,
            #"{ "key" : "YWJjZGVmZ2hpamtsbW5vcHFycw==", "later": [{"a": null}], "version": null, "number": 10.0 }"#,
        ]
        return FuzzProperty("response", samples: bytes(of: samples), rejection: VikError.self) { input in
            let response = try Response(parsing: ByteBuffer(bytes: input))
            let again: Response? = try? Response(parsing: ByteBuffer(bytes: try JSONEncoder().encode(response)))
            try #require(again == response)
        }
    }

    /// Has each kind of value that a node's responses have.
    private struct Response: ResponseObject, Encodable, Equatable {
        var items: [Response] = []
        var key: Data?
        var next: String?
        var version: UInt64?
        var number: Int64?

        mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
            switch name {
            case "items": items = try json.array { json throws(VikError) in try json.object() }
            case "key": key = try json.base64()
            case "next": next = try json.text()
            case "version": version = try json.number() as UInt64
            case "number": number = try json.number() as Int64
            default: try json.skip()
            }
        }
    }

    private static func bytes(of samples: [String]) -> [[UInt8]] { samples.map { Array($0.utf8) } }
}
