import Testing
import VikTestSupport

@Suite(.ownThreads) struct FinalNewlineTests {
    @Test func wholeNativeJSONEndsWithOneNewlineAndOtherBodiesAreUnchanged() throws {
        try withNode { node in
            let client = node.client()
            func body(_ method: String, _ target: String, _ sent: String? = nil, _ headers: [String] = []) -> String {
                String(decoding: client.request(method, target, sent, headers: headers)?.body ?? [], as: UTF8.self)
            }
            let once = ["Idempotency-Key: once"]
            let native = [
                body("PUT", "/raw/f/k", "{}", once), body("PUT", "/raw/f/k", "{}", once), body("GET", "/kv/Zi9r"),
                body("GET", "/kv/range"), body("GET", "/health"), body("GET", "/cluster/status"),
                body("GET", "/raw/missing"), body("GET", "/nowhere"), body("PUT", "/kv/YQ==", "{"),
                body("POST", "/auth/tokens", #"{"name":"a","allow":["metrics"]}"#),
            ]
            for text in native { #expect(text.hasSuffix("}\n") && text.count(where: \.isNewline) == 1, "\(text)") }

            #expect(body("GET", "/raw/f/k") == "{}")
            #expect(body("GET", "/raw/f/") == #"{"f/k":"{}"}"# + "\n")
            for text in [body("POST", "/v3/kv/range", #"{"key":"Zi9r"}"#), body("POST", "/v3/kv/put", "{")] {
                #expect(text.hasSuffix("}"), "\(text)")
            }
            let length = client.request("HEAD", "/kv/Zi9r")?.headers["content-length"]
            #expect(length == "\(body("GET", "/kv/Zi9r").utf8.count)")
        }
    }
}
