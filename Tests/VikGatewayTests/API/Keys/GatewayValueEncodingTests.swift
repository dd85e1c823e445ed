import Foundation
import Testing
import VikTestSupport

/// Strings and Base64 are processed several bytes at a time, so every length and position is tried.
@Suite(.ownThreads) struct GatewayValueEncodingTests {
    @Test func valuesOfEveryLengthSurviveAnEscapeAtAnyPosition() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            for length in 0...20 {
                let text = Data((0..<length).map { UInt8(truncatingIfNeeded: 251 &* ($0 + length)) })
                    .base64EncodedString()
                for escaped in -1..<text.count {
                    let json = text.utf8.enumerated().map {
                        $0 == escaped ? "\\u00" + String($1, radix: 16) : String(Unicode.Scalar($1))
                    }
                    #expect(client.request("PUT", "/kv/a2V5", #"{"value":"\#(json.joined())"}"#)?.status == 200)
                    #expect(client.request("GET", "/kv/a2V5")?.json["value"] as? String == text)
                }
            }
        }
    }

    @Test func anInvalidCharacterIsFoundAtAnyPosition() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            for position in 0..<23 {
                let text = (0..<23).map { $0 == position ? "*" : "A" }.joined() + "="
                let answer = try #require(client.request("PUT", "/kv/a2V5", #"{"value":"\#(text)"}"#))
                #expect(answer.status == 400 && answer.error.contains("offset \(position)"), "\(answer.text)")
            }
        }
    }
}
