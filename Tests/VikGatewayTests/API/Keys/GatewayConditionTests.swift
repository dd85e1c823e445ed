import Foundation
import Testing
import VikService
import VikTestSupport

/// Versions as entity tags, and requests that depend on them.
@Suite(.serialized, .ownThreads) struct GatewayConditionTests {
    private static let body = #"{"value":"eA=="}"#
    private static let key = "/kv/a2V5"

    private static func run(_ test: @escaping (TestClient) throws -> Void) async throws {
        try await GatewayHarness.run { gateway in try test(gateway.client()) }
    }

    @Test func versionsAreEntityTags() async throws {
        try await Self.run { client in
            let put = try #require(client.request("PUT", Self.key, Self.body))
            let tag = try #require(put.headers["etag"])
            #expect(tag == "\"\(try #require(put.json["version"] as? Int))\"")
            for method in ["GET", "HEAD"] { #expect(client.request(method, Self.key)?.headers["etag"] == tag) }
            #expect(client.request("DELETE", Self.key)?.headers["etag"] == nil)
            #expect(client.request("GET", Self.key)?.headers["etag"] == nil)
        }
    }

    /// Headers, the status of a GET and that of a PUT, for a key of version 2.
    @Test(arguments: [
        ([#"If-Match: "2""#], 200, 200), ([#"If-Match: "1", "2""#], 200, 200), (["If-Match: *"], 200, 200),
        ([#"If-Match: "1""#], 412, 412), ([#"If-Match: W/"2""#], 412, 412), ([#"If-Match: "02""#], 412, 412),
        ([#"If-Match: "1""#, #"If-Match: "2""#], 200, 200), ([#"If-None-Match: "2""#], 304, 400),
        ([#"If-None-Match: "1""#], 200, 400), ([#"If-None-Match: W/"2""#], 304, 400), (["If-None-Match: *"], 304, 412),
        ([#"If-Match: "2""#, "If-None-Match: *"], 304, 412), (["If-Match: 2"], 400, 400), (["If-Match:"], 400, 400),
        ([#"If-Match: "2" "3""#], 400, 400), ([#"If-Match: "2"#], 400, 400), ([#"If-Match: *, "2""#], 400, 400),
        (["If-Modified-Since: Thu, 01 Jan 2037 00:00:00 GMT"], 200, 200),
    ]) func preconditionHeadersDecideTheStatusOfReadsAndWrites(headers: [String], get: Int, put: Int) async throws {
        try await Self.run { client in
            #expect(client.request("PUT", Self.key, Self.body)?.headers["etag"] == #""2""#)
            let read = try #require(client.request("GET", Self.key, headers: headers))
            #expect(read.status == get)
            if get == 304 { #expect(read.body.isEmpty && read.headers["etag"] == #""2""#) }
            let write = try #require(client.request("PUT", Self.key, Self.body, headers: headers))
            #expect(write.status == put, "\(write.text)")
            if put != 200 { #expect(write.json["outcome"] as? String == "not_applied") }
            if put == 412 {
                #expect(write.json["code"] as? String == "precondition_failed")
                #expect(write.json["version"] as? Int == 2)
                #expect(write.headers["etag"] == #""2""#)
            }
        }
    }

    @Test func wildcardPreconditionsTestWhetherTheKeyExists() async throws {
        try await Self.run { client in
            #expect(client.request("GET", Self.key, headers: ["If-Match: *"])?.status == 404)
            let rejected = try #require(client.request("PUT", Self.key, Self.body, headers: ["If-Match: *"]))
            #expect(rejected.status == 412)
            #expect(rejected.json["version"] is NSNull)
            #expect(rejected.headers["etag"] == nil)
            #expect(client.request("DELETE", Self.key, headers: ["If-None-Match: *"])?.status == 200)
            #expect(client.request("PUT", Self.key, Self.body, headers: ["If-None-Match: *"])?.status == 200)
            #expect(client.request("PUT", Self.key, Self.body, headers: ["If-None-Match: *"])?.status == 412)
            #expect(client.request("DELETE", Self.key, headers: [#"If-Match: "1""#])?.status == 412)
            #expect(client.request("DELETE", Self.key, headers: ["If-Match: *"])?.status == 200)
        }
    }

    @Test(arguments: [
        ("GET", "/kv/range"), ("DELETE", "/kv/range?prefix=a"), ("POST", "/kv/batch"), ("POST", "/kv/txn"),
    ])
    func onlySingleKeysHavePreconditions(method: String, target: String) async throws {
        try await Self.run { client in
            let answer = client.request(method, target, method == "POST" ? "{}" : nil, headers: ["If-Match: *"])
            #expect(answer?.status == 400, "\(answer?.text ?? "")")
            #expect(answer?.text.contains("single keys") == true, "\(answer?.text ?? "")")
        }
    }

    /// Transactions report a missing key as version 0, but that is not a version that can match.
    @Test func ifMatchZeroDoesNotMatchAMissingKey() async throws {
        try await Self.run { client in
            #expect(client.request("PUT", "/kv/YQ==", #"{"value":""}"#, headers: [#"If-Match: "0""#])?.status == 412)
            #expect(client.request("GET", "/kv/YQ==")?.status == 404)
        }
    }

    /// A 304 or 412 reports the latest version, so it must not be stale.
    @Test func conditionalReadsAreLinearizable() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            for field in [#"If-None-Match: "2""#, #"If-Match: "2""#] {
                _ = client.request("GET", "/kv/YQ==", headers: [field])
                _ = client.request("HEAD", "/raw/a", headers: [field])
            }
            #expect(gateway.service.consistencies == Array(repeating: .linearizable, count: 4))
        }
    }

    /// A proxy that compresses responses makes their tags weak.
    @Test func weakEntityTagMatchesIfNoneMatchButNotIfMatch() async throws {
        try await Self.run { client in
            #expect(client.request("PUT", "/kv/YQ==", #"{"value":""}"#)?.headers["etag"] == #""2""#)
            #expect(client.request("GET", "/kv/YQ==", headers: [#"If-None-Match: W/"2""#])?.status == 304)
            #expect(client.request("GET", "/kv/YQ==", headers: [#"If-None-Match: "1",, "2","#])?.status == 304)
            #expect(client.request("PUT", "/kv/YQ==", #"{"value":""}"#, headers: [#"If-Match: W/"2""#])?.status == 412)
        }
    }

    /// How Apache, Caddy and others rewrite the tag "2" when they compress a response. The error gives the cause and
    /// the fix.
    @Test(arguments: [#"W/"2""#, #""2-gzip""#, #""2;gzip""#, #"W/"2-br""#, #""1", "2--gzip""#])
    func entityTagRewrittenByAProxyFailsWithAHint(tags: String) async throws {
        try await Self.run { client in
            #expect(client.request("PUT", Self.key, Self.body)?.headers["etag"] == #""2""#)
            for (method, body) in [("PUT", Self.body), ("DELETE", nil), ("GET", nil)] {
                let answer = try #require(client.request(method, Self.key, body, headers: ["If-Match: " + tags]))
                #expect(answer.status == 412)
                #expect(answer.json["version"] as? Int == 2)
                #expect(answer.error.contains("proxy"), "\(answer.error)")
                #expect(answer.error.contains(#"send "2""#), "\(answer.error)")
            }
            for other in [#""x-gzip""#, #""1""#] {
                let answer = client.request("PUT", Self.key, Self.body, headers: ["If-Match: " + other])
                #expect(answer?.status == 412)
                #expect(answer?.error.contains("proxy") == false)
            }
        }
    }

    /// "greeting" happens to be valid Base64, so it names two different keys.
    @Test func keyNameThatIsAlsoValidBase64GetsAHint() async throws {
        try await Self.run { client in
            #expect(client.request("PUT", "/raw/greeting", "hello")?.status == 200)
            let missing = try #require(client.request("GET", "/kv/greeting?consistency=stale"))
            #expect(missing.status == 404)
            #expect(missing.error == "key not found")
            let hint = try #require(missing.json["hint"] as? String)
            #expect(hint.contains("/kv/greeting and /raw/greeting are two keys"))
            let stored = try #require(client.request("PUT", "/kv/greeting", Self.body))
            #expect(stored.status == 200)
            #expect(stored.json["hint"] as? String == hint)
            #expect(client.request("PUT", "/kv/greeting", "hello")?.json["hint"] as? String == hint)
            #expect(client.request("PUT", "/kv/a2V5", "hello")?.json["hint"] == nil)
            #expect(client.request("DELETE", "/raw/greeting")?.status == 200)
            #expect(client.request("GET", "/raw/greeting")?.json["hint"] as? String == hint)
            // Text in Base64, bytes in Base64, and names that are not Base64.
            for target in ["/kv/a2V5", "/kv/_-8BAgM", "/kv/gre3ting", "/raw/hello", "/raw/greeting.txt", "/raw/a2V5"] {
                #expect(client.request("GET", target)?.json["hint"] == nil, "\(target)")
            }
            #expect(client.request("PUT", "/kv/hello", Self.body)?.error.contains("/raw/ takes keys") == true)
        }
    }

    /// curl sends one when it resumes an upload.
    @Test func putWithContentRangeIsRejected() async throws {
        try await Self.run { client in
            let answer = client.request("PUT", "/raw/a", "tail", headers: ["Content-Range: bytes 4-7/8"])
            #expect(answer?.status == 400, "\(answer?.text ?? "")")
            #expect(answer?.text.contains("Content-Range") == true, "\(answer?.text ?? "")")
        }
    }

    // MARK: Raw values

    @Test func rawValuesRoundTripAndAreServedAsOpaqueBytes() async throws {
        try await Self.run { client in
            let value = "<script>\u{0}\u{7f}</script>"
            let put = try #require(
                client.request("PUT", "/raw/pages/a%2Fb.html", value, headers: ["Content-Type: text/html"]))
            #expect(put.status == 200)
            #expect(put.headers["etag"] == #""2""#)
            let get = try #require(client.request("GET", "/raw/pages/a%2Fb.html"))
            #expect(get.status == 200)
            #expect(get.text == value)
            #expect(get.headers["content-type"] == "application/octet-stream")
            #expect(get.headers["x-content-type-options"] == "nosniff")
            #expect(get.headers["vik-index"] == "2")
            #expect(get.headers["content-security-policy"]?.contains("sandbox") == true)
            #expect(get.head.contains("no-transform"))
            #expect(get.headers["etag"] == #""2""#)
            let name = Data("pages/a/b.html".utf8).base64EncodedString().replacing("=", with: "")
            #expect(
                client.request("GET", "/kv/" + name)?.json["value"] as? String == Data(value.utf8).base64EncodedString()
            )
            #expect(client.request("PUT", "/raw/pages/a%2Fb.html", "", headers: [#"If-Match: "1""#])?.status == 412)
            #expect(client.request("DELETE", "/raw/pages/a%2Fb.html")?.status == 200)
            let missing = try #require(client.request("GET", "/raw/pages/a%2Fb.html"))
            #expect(missing.status == 404)
            #expect(missing.json["code"] as? String == "key_not_found")
        }
    }

    @Test(arguments: [
        ("PUT", "/raw/", 400), ("GET", "/raw/a//b", 400), ("PUT", "/raw/a/", 400), ("DELETE", "/raw/a/", 400),
        ("GET", "/raw/", 400), ("GET", "/raw/a//", 400), ("GET", "/raw/../a", 400),
        ("GET", "/raw/a/%2E", 400), ("GET", "/raw/%2e%2E/a", 400), ("GET", "/raw/%zz", 400), ("POST", "/raw/a", 405),
        ("GET", "/raw/...", 404), ("GET", "/raw/%2F", 404), ("GET", "/raw", 404),
        ("GET", "/raw/" + String(repeating: "a", count: 4_097), 413),
    ]) func invalidRawPathsAreRejected(method: String, target: String, status: Int) async throws {
        try await Self.run { client in #expect(client.request(method, target)?.status == status) }
    }

    @Test func deletingAFolderNamesTheRouteForRanges() async throws {
        try await Self.run { client in
            #expect(client.request("DELETE", "/raw/config/")?.error.contains("DELETE /kv/range?prefix=") == true)
        }
    }

    @Test func compressedOrOversizedRawBodiesAreRejected() async throws {
        try await Self.run { client in
            let encoded = client.request("PUT", "/raw/a", "x", headers: ["Content-Encoding: gzip"])
            #expect(encoded?.status == 415)
            let large = client.request("PUT", "/raw/a", String(repeating: "x", count: (1 << 20) + 1))
            #expect(large?.status == 413)
        }
    }
}
