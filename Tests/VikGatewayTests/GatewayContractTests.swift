import Foundation
import Testing
import VikGateway
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// The response to each API request.
@Suite(.serialized, .ownThreads) struct GatewayContractTests {
    @Test func guideExamplesReturnTheDocumentedResponses() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            let put = try #require(client.request("PUT", "/kv/dGVzdC1rZXk=", #"{"value": "dGVzdC12YWx1ZQ=="}"#))
            #expect(put.status == 200)
            #expect(put.headers["content-type"] == "application/json")
            #expect(put.text == #"{"success":true,"message":"key stored successfully","version":2}"#)
            let get = try #require(client.request("GET", "/kv/dGVzdC1rZXk="))
            #expect(get.text == #"{"success":true,"value":"dGVzdC12YWx1ZQ==","version":2,"index":2}"#)
            let batch = try #require(
                client.request(
                    "POST", "/kv/batch", #"{"keys": ["a2V5MQ==", "a2V5Mg=="], "values": ["dmFsdWUx", "dmFsdWUy"]}"#))
            #expect(batch.text == #"{"success":true,"count":2,"version":3}"#)
            for name in ["key3", "key4"] {
                _ = client.request("PUT", "/kv/\(base64(name))", #"{"value": ""}"#)
            }
            let range = try #require(client.request("GET", "/kv/range?start=key2&end=key4"))
            #expect(
                range.text
                    == #"{"success":true,"items":[{"key":"a2V5Mg==","value":"dmFsdWUy","version":3,"created":3,"writes":1},"#
                    + #"{"key":"a2V5Mw==","value":"","version":4,"created":4,"writes":1}],"index":5}"#)
            let posted = try #require(
                client.request("POST", "/kv/range", #"{"start_key":"a2V5Mg==","end_key":"a2V5NA=="}"#))
            #expect(posted.text == range.text)
            let delete = try #require(client.request("DELETE", "/kv/dGVzdC1rZXk="))
            #expect(delete.text == #"{"success":true,"message":"key deleted successfully","version":6}"#)
            let missing = try #require(client.request("GET", "/kv/dGVzdC1rZXk="))
            #expect(missing.status == 404)
            #expect(missing.text == #"{"success":false,"error":"key not found","code":"key_not_found"}"#)
            #expect(client.request("DELETE", "/kv/dGVzdC1rZXk=")?.status == 200)
        }
    }

    /// `make api-check` compares its responses in full.
    @Test func servedOpenAPIDocumentListsEveryErrorCode() async throws {
        try await GatewayHarness.run { gateway in
            let answer = try #require(gateway.client().request("GET", "/openapi.yaml"))
            #expect(answer.status == 200)
            #expect(answer.headers["content-type"] == "application/yaml")
            for code in FailureCode.allCases { #expect(answer.text.contains("- \(code.rawValue)\n"), "\(code)") }
        }
    }

    /// The page may load its own files and talk to this node, and nothing else.
    @Test func rootIsTheWebPageOnlyForBrowsers() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            let browser = ["Accept: text/html,application/xhtml+xml,*/*;q=0.8"]
            let page = try #require(client.request("GET", "/ui"))
            for target in ["/", "/?from=bookmark"] {
                let root = try #require(client.request("GET", target, headers: browser))
                #expect(root.status == 200 && root.text == page.text)
                #expect(root.headers["content-security-policy"] == page.headers["content-security-policy"])
            }
            let others = [
                ("GET", "/", []), ("GET", "/", ["Accept: */*"]), ("POST", "/", browser), ("GET", "/a", browser),
            ]
            for (method, target, headers) in others {
                let response = try #require(client.request(method, target, headers: headers))
                #expect(response.status == 404 && response.text.contains("path_not_found"), "\(method) \(target)")
            }
        }
    }

    /// The files are listed by hand in `documents.c`.
    @Test func everyFileOfTheWebPageIsServedUnchanged() async throws {
        let folder = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../clients/web")
        let names = try FileManager.default.contentsOfDirectory(atPath: folder.path).filter { !$0.hasPrefix(".") }
        try #require(names.contains("index.html"))
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            for name in names {
                let response = client.request("GET", name == "index.html" ? "/ui" : "/ui/\(name)")
                let isSame = try response?.text == String(contentsOf: folder.appending(path: name), encoding: .utf8)
                #expect(isSame, "\(name)")
            }
        }
    }

    @Test func webPageAndItsFilesAreServedWithSecurityHeaders() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            let page = try #require(client.request("GET", "/ui"))
            #expect(page.status == 200)
            #expect(page.headers["content-type"] == "text/html; charset=utf-8")
            #expect(page.headers["content-security-policy"]?.hasPrefix("default-src 'none'; script-src 'self'") == true)
            let files = page.text.matches(of: /(?:src|href)="(ui\/[a-z.-]+)"/).map { "/\($0.1)" }
            #expect(files.count >= 3)
            for file in files {
                let answer = try #require(client.request("GET", file))
                #expect(answer.status == 200, "\(file)")
                #expect(answer.headers["x-content-type-options"] == "nosniff", "\(file)")
            }
            #expect(client.request("GET", "/ui/none.js")?.status == 404)
        }
    }

    /// For every write, the client must know whether to retry.
    @Test(arguments: ["Expect: foo", "X: " + String(repeating: "0", count: 17_000)])
    func writeWithRejectedHeadersIsReportedAsNotApplied(header: String) async throws {
        try await GatewayHarness.run { gateway in
            let put = try #require(gateway.client().request("PUT", "/raw/a", "1", headers: [header]))
            #expect(put.json["outcome"] as? String == "not_applied", "\(put.text)")
            let get = try #require(gateway.client().request("GET", "/raw/a", headers: [header]))
            #expect(get.json["outcome"] == nil)
            #expect(get.status == put.status)
        }
    }

    @Test func healthAndClusterStatusReportTheNodesState() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            #expect(
                client.request("GET", "/health")?.text
                    == #"{"status":"healthy","memtable_size":11,"wal_size":12,"sstable_count":13,"role":"leader","#
                    + #""health":"true"}"#)
            #expect(
                client.request("GET", "/cluster/status")?.text
                    == #"{"replication":true,"is_leader":true,"term":3,"node_id":"node1","role":"leader","#
                    + #""leader_id":"node1","leader_address":"10.0.0.1:8080","#
                    + #""leader_url":"http://10.0.0.1:8080","commit_index":9,"applied_index":8,"#
                    + #""last_index":10,"first_index":1,"level":1,"members":[],"peer_security":"none"}"#)
            gateway.service.status = ScriptedService.follower(of: nil)
            let follower = try #require(client.request("GET", "/cluster/status"))
            #expect(follower.json["is_leader"] as? Bool == false)
            #expect(follower.json["leader_id"] is NSNull)
            var alone = NodeStatus(isReplicated: false, nodeID: "")
            alone.trouble = "bad\u{1}\"disk\\"
            gateway.service.status = alone
            #expect(client.request("GET", "/cluster/status")?.json["trouble"] as? String == alone.trouble)
            let health = try #require(client.request("GET", "/health"))
            #expect(health.status == 503)
            #expect(health.json["role"] as? String == "single-node")
            #expect(health.json["error"] as? String == "bad\u{1}\"disk\\")
        }
    }

    struct Case: Sendable, CustomTestStringConvertible {
        var method: String
        var target: String
        var body: String?
        var status: Int
        var mention: String

        init(_ method: String, _ target: String, _ status: Int, _ mention: String) {
            self.init(method, target, nil, status, mention)
        }

        init(_ method: String, _ target: String, _ body: String?, _ status: Int, _ mention: String) {
            self.method = method
            self.target = target
            self.body = body
            self.status = status
            self.mention = mention
        }

        var testDescription: String { "\(method) \(target.prefix(60)) \(body?.prefix(60) ?? "")" }
    }

    static let rejected: [Case] = [
        Case("GET", "/", 404, "/kv/:key"),
        Case("GET", "/kv", 404, "/kv/:key"),
        Case("GET", "/kv/range/", 400, "Base64"),
        Case("GET", "/healthz", 404, "/health"),
        Case("POST", "/health", "{}", 405, "GET, HEAD"),
        Case("DELETE", "/cluster/status", 405, "GET, HEAD"),
        Case("POST", "/kv/a2V5", "{}", 405, "GET, HEAD, PUT, DELETE"),
        Case("PATCH", "/kv/a2V5", "{}", 405, "GET, HEAD, PUT, DELETE"),
        Case("OPTIONS", "/kv/a2V5", 405, "GET, HEAD, PUT, DELETE"),
        Case("PUT", "/kv/range", "{}", 405, "GET, HEAD, POST, DELETE"),
        Case("GET", "/kv/batch", 405, "POST"),
        Case("GET", "/kv/", 400, "empty"),
        Case("GET", "/kv/====", 400, "Base64"),
        Case("GET", "/kv/a", 400, "length"),
        Case("GET", "/kv/a2V5MQ=", 400, "length"),
        Case("GET", "/kv/a2V5MQ===", 400, "length"),
        Case("GET", "/kv/a2V5MR==", 400, "last character"),
        Case("GET", "/kv/a2V5MR", 400, "last character"),
        Case("GET", "/kv/a2VpZ2V=", 400, "last character"),
        Case("GET", "/kv/a2V5*A==", 400, "offset 4"),
        Case("GET", "/kv/-_+_", 400, "offset"),
        Case("GET", "/kv/a2V5/a2V", 400, "%2F"),
        Case("GET", "/kv/a/b/", 400, "%2F"),
        Case("GET", "/kv/../etc", 400, "Base64"),
        Case("GET", "/kv/..%2F..", 400, "Base64"),
        Case("GET", "/kv/a2V5%", 400, "hexadecimal"),
        Case("GET", "/kv/a2V5%4", 400, "hexadecimal"),
        Case("GET", "/kv/a2V5%zz", 400, "hexadecimal"),
        Case("GET", "/kv/a2V5%00", 400, "length"),
        Case("GET", "/kv/a2V5%20AAA", 400, "offset 4"),
        Case("GET", "/kv/a2V5?consistency=strong", 400, "linearizable or stale"),
        Case("GET", "/kv/a2V5?consistency=stale&consistency=stale", 400, "twice"),
        Case("GET", "/kv/a2V5?x=1", 400, "\"x\""),
        Case("PUT", "/kv/a2V5?consistency=stale", #"{"value":""}"#, 400, "\"consistency\""),
        Case("DELETE", "/kv/a2V5?if=1", 400, "\"if\""),
        Case("GET", "/kv/range?limit=0", 400, "1 to 10000"),
        Case("GET", "/kv/range?limit=00", 400, "1 to 10000"),
        Case("GET", "/kv/range?limit=10001", 413, "10000 (-max-range-limit)"),
        Case("GET", "/kv/range?limit=-1", 400, "\"limit\""),
        Case("GET", "/kv/range?limit=+1", 400, "\"limit\""),
        Case("GET", "/kv/range?limit=1e3", 400, "\"limit\""),
        Case("GET", "/kv/range?limit=", 400, "\"limit\""),
        Case("GET", "/kv/range?limit=99999999999999999999", 413, "10000 (-max-range-limit)"),
        Case("GET", "/kv/range?limit=-99999999999999999999", 400, "\"limit\""),
        Case("GET", "/kv/range?start=a&start=b", 400, "\"start\" is given twice"),
        Case("GET", "/kv/range?st%61rt=a&start=b", 400, "\"start\" is given twice"),
        Case("GET", "/kv/range?begin=a", 400, "\"begin\""),
        Case("GET", "/kv/range?start=%", 400, "\"start\""),
        Case("GET", "/kv/range?encoding=hex", 400, "base64"),
        Case("GET", "/kv/range?encoding=base64&end=key2a", 400, "\"end\""),
        Case("GET", "/kv/range?encoding=base64&start=a2V5MR", 400, "\"start\""),
        Case("POST", "/kv/range?start=a", "{}", 400, "\"start\""),
        Case("POST", "/kv/range", #"{"start_key":"key"}"#, 400, "start_key"),
        Case("POST", "/kv/range", #"{"limit":"5"}"#, 400, "whole number"),
        Case("POST", "/kv/range", #"{"limit":05}"#, 400, "1 to 10000"),
        Case("POST", "/kv/range", #"{"limit":5.5}"#, 400, "\"}\""),
        Case("POST", "/kv/range", #"{"limit":0}"#, 400, "1 to 10000"),
        Case("POST", "/kv/range", #"{"limit":-1}"#, 400, "whole number"),
        Case("POST", "/kv/range", #"{"limit":10001}"#, 413, "10000 (-max-range-limit)"),
        Case("POST", "/kv/range", #"{"limit":9999999999}"#, 413, "10000 (-max-range-limit)"),
        Case("POST", "/kv/range", #"{"limit":99999999999999999999}"#, 413, "10000 (-max-range-limit)"),
        Case("PUT", "/kv/a2V5", "", 400, "empty"),
        Case("PUT", "/kv/a2V5", "{}", 400, "\"value\" is missing"),
        Case("PUT", "/kv/a2V5", "[]", 400, "\"{\""),
        Case("PUT", "/kv/a2V5", "null", 400, "\"{\""),
        Case("PUT", "/kv/a2V5", "\u{FEFF}{}", 400, "\"{\""),
        Case("PUT", "/kv/a2V5", #"{"value""#, 400, "\":\""),
        Case("PUT", "/kv/a2V5", #"{"value":"YQ=="#, 400, "end of a string"),
        Case("PUT", "/kv/a2V5", #"{"value":"YQ==\"#, 400, "end of a string"),
        Case("PUT", "/kv/a2V5", #"{"value":"YQ=="} x"#, 400, "nothing after"),
        Case("PUT", "/kv/a2V5", #"{"value":"YQ==",}"#, 400, "a string"),
        Case("PUT", "/kv/a2V5", #"{"value":"YQ==","value":"YQ=="}"#, 400, "twice"),
        Case("PUT", "/kv/a2V5", #"{"vlaue":"YQ=="}"#, 400, "\"vlaue\""),
        Case("PUT", "/kv/a2V5", #"{value:"YQ=="}"#, 400, "a string"),
        Case("PUT", "/kv/a2V5", #"{1:"YQ=="}"#, 400, "a string"),
        Case("PUT", "/kv/a2V5", #"{"value":7}"#, 400, "a string"),
        Case("PUT", "/kv/a2V5", #"{"value":null}"#, 400, "is missing"),
        Case("PUT", "/kv/a2V5", #"{"value":["YQ=="]}"#, 400, "a string"),
        Case("PUT", "/kv/a2V5", #"{"value":"YQ="}"#, 400, "\"value\" is not standard Base64"),
        Case("PUT", "/kv/a2V5", #"{"value":"YQ= ="}"#, 400, "\"value\""),
        Case("PUT", "/kv/a2V5", #"{"value":"YR=="}"#, 400, "last character"),
        Case("PUT", "/kv/a2V5", #"{"value":"-_-_"}"#, 400, "offset 0"),
        Case("PUT", "/kv/a2V5", #"{"value":"\ud800AAA"}"#, 400, "surrogate"),
        Case("PUT", "/kv/a2V5", #"{"value":"\udc00AAA"}"#, 400, "surrogate"),
        Case("PUT", "/kv/a2V5", #"{"value":"\ud83d\u0041AA"}"#, 400, "surrogate"),
        Case("PUT", "/kv/a2V5", #"{"value":"\ud83d\n"}"#, 400, "surrogate"),
        Case("PUT", "/kv/a2V5", #"{"value":"\ud83d\ude00"}"#, 400, "Base64"),
        Case("PUT", "/kv/a2V5", #"{"value":"\u00e4"}"#, 400, "Base64"),
        Case("PUT", "/kv/a2V5", #"{"value":"\u12G4"}"#, 400, "hexadecimal"),
        Case("PUT", "/kv/a2V5", #"{"value":"\u12"}"#, 400, "hexadecimal"),
        Case("PUT", "/kv/a2V5", #"{"v\u00e4lue":"YQ=="}"#, 400, "välue"),
        Case("PUT", "/kv/a2V5", #"{"value":"\x41AAA"}"#, 400, "escape"),
        Case("PUT", "/kv/a2V5", "{\"value\":\"YWFh\t\"}", 400, "Base64"),
        Case("PUT", "/kv/a2V5", #"{"value":"äöüß"}"#, 400, "Base64"),
        Case("PUT", "/kv/a2V5", #"{"value":"# + String(repeating: "[", count: 100_000), 400, "a string"),
        Case("PUT", "/kv/a2V5", String(repeating: #"{"value":"#, count: 10_000), 400, "a string"),
        Case("POST", "/kv/batch", #"{"keys":[],"values":[]}"#, 400, "\"keys\" is empty"),
        Case("POST", "/kv/batch", #"{"keys":["YQ=="]}"#, 400, "\"values\" is missing"),
        Case("POST", "/kv/batch", #"{"values":["YQ=="]}"#, 400, "\"keys\" is missing"),
        Case("POST", "/kv/batch", #"{"keys":["YQ==","Yg=="],"values":["YQ=="]}"#, 400, "2 elements"),
        Case("POST", "/kv/batch", #"{"keys":["YQ==",""],"values":["",""]}"#, 400, "\"keys\"[1] is empty"),
        Case("POST", "/kv/batch", #"{"keys":["YQ=="],"values":["","x"]}"#, 400, "\"values\"[1]"),
        Case("POST", "/kv/batch", #"{"keys":[1],"values":[""]}"#, 400, "a string"),
        Case("POST", "/kv/batch", #"{"keys":["YQ==",],"values":[""]}"#, 400, "a string"),
        Case("POST", "/kv/batch", #"{"keys":"YQ==","values":[""]}"#, 400, "\"[\""),
    ]

    /// A bad request gets an explanation, changes nothing, and leaves the connection open.
    @Test func invalidRequestsAreExplainedAndWriteNothing() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            for rejected in Self.rejected {
                let answer = try #require(
                    client.request(rejected.method, rejected.target, rejected.body), "\(rejected.testDescription)")
                #expect(answer.status == rejected.status, "\(rejected.testDescription): \(answer.text)")
                #expect(answer.json["success"] as? Bool == false, "\(rejected.testDescription)")
                #expect(answer.error.contains(rejected.mention), "\(rejected.testDescription): \(answer.error)")
                if rejected.status == 405 { #expect(answer.headers["allow"] == rejected.mention) }
            }
            #expect(gateway.service.writes == 0)
        }
    }

    /// Each response has a date and forbids caching.
    @Test func everyResponseHasACurrentDateAndForbidsCaching() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            let parser = DateFormatter()
            parser.locale = Locale(identifier: "en_US_POSIX")
            parser.timeZone = TimeZone(identifier: "UTC")
            parser.dateFormat = "EEE, dd MMM yyyy HH:mm:ss 'GMT'"
            for (method, target) in [
                ("GET", "/health"), ("GET", "/metrics"), ("HEAD", "/kv/a2V5"), ("DELETE", "/kv/a2V5"), ("PUT", "/x"),
            ] {
                let answer = try #require(client.request(method, target))
                #expect(answer.headers["cache-control"] == "no-cache", "\(target)")
                let text = try #require(answer.headers["date"], "\(target)")
                let date = try #require(parser.date(from: text), "\(text)")
                #expect(text.utf8.count == 29)
                #expect(parser.string(from: date) == text)
                // On a busy machine the response may be a few seconds old.
                #expect((-10...2).contains(date.timeIntervalSinceNow), "\(text)")
            }
            let before = client.request("GET", "/health")?.headers["date"]
            try await eventually { client.request("GET", "/health")?.headers["date"] != before }
        }
    }

    static let keys: [(target: String, key: [UInt8])] = [
        ("bXkta2V5", Array("my-key".utf8)),
        ("dGVzdC1rZXk=", Array("test-key".utf8)),
        ("dGVzdC1rZXk", Array("test-key".utf8)),
        ("dGVzdC1rZXk%3D", Array("test-key".utf8)),
        ("%64GVzdC1rZXk%3d", Array("test-key".utf8)),
        ("-_-_", [0xFB, 0xFF, 0xBF]),
        ("+%2f+%2F", [0xFB, 0xFF, 0xBF]),
        ("%2B%2F%2B%2F", [0xFB, 0xFF, 0xBF]),
        ("AA==", [0]),
        ("Li4=", Array("..".utf8)),
        ("cmFuZ2U", Array("range".utf8)),
    ]

    @Test func keysInThePathAcceptEveryBase64Variant() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            for (target, key) in Self.keys {
                for form in ["/kv/", "http://elsewhere:1/kv/", "HTTP://x/kv/"] {
                    let put = client.request("PUT", form + target, #"{"value":"YWJj"}"#)
                    #expect(put?.status == 200, "\(form + target): \(put?.text ?? "")")
                    #expect(gateway.service.contents[key]?.bytes == Array("abc".utf8), "\(target)")
                    gateway.service.fill([:])
                }
            }
        }
    }

    @Test func bodiesMayBeAnyValidJSONButNotOtherMediaTypes() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            let bodies = [
                #"{"value":"YWJj"}"#, " {\t\"value\" :\r\n \"YWJj\" } ", #"{"value":"\u0059WJj"}"#,
                #"{"\u0076alue":"YWJj"}"#,
            ]
            for body in bodies {
                for type in [
                    "application/json", "Application/JSON; charset=utf-8", "application/json ;x=y", nil,
                    "application/x-www-form-urlencoded",
                ] {
                    let put = client.request("PUT", "/kv/a2V5", body, contentType: type)
                    #expect(put?.status == 200, "\(body) \(type ?? "none"): \(put?.text ?? "")")
                    #expect(gateway.service.contents[Array("key".utf8)]?.bytes == Array("abc".utf8))
                    gateway.service.fill([:])
                }
            }
            #expect(client.request("PUT", "/kv/a2V5", #"{"value":"\/\/\/\/"}"#)?.status == 200)
            #expect(gateway.service.contents[Array("key".utf8)]?.bytes == [0xFF, 0xFF, 0xFF])
            for type in ["text/plain", "multipart/form-data; boundary=x", "application/jsonx", ""] {
                let put = try #require(client.request("PUT", "/kv/a2V5", bodies[0], contentType: type))
                #expect(put.status == 415, "\(type)")
                #expect(put.error.contains("application/json"))
                #expect(put.outcome == "not_applied")
            }
            let coded = client.request("PUT", "/kv/a2V5", bodies[0], headers: ["Content-Encoding: gzip"])
            #expect(coded?.status == 415)
            // The last value of a duplicate key wins, and a batch is one command.
            let batch = client.request("POST", "/kv/batch", #"{"values":["YQ==","Yg=="],"keys":["azE=","azE="]}"#)
            #expect(batch?.json["count"] as? Int == 2)
            #expect(gateway.service.contents[Array("k1".utf8)]?.bytes == Array("b".utf8))
        }
    }

    @Test func randomKeysAndValuesRoundTrip() async throws {
        var random = Seeds.announced()
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            for round in 0..<300 {
                let key = (0..<Int.random(in: 1...40, using: &random)).map { _ in
                    UInt8.random(in: 0...255, using: &random)
                }
                let value = (0..<Int.random(in: 0...3_000, using: &random)).map { _ in
                    UInt8.random(in: 0...255, using: &random)
                }
                let standard = base64(key)
                let path =
                    round % 2 == 0
                    ? standard.replacingOccurrences(of: "/", with: "%2F")
                    : standard.replacingOccurrences(of: "/", with: "_").replacingOccurrences(of: "+", with: "-")
                let put = client.request("PUT", "/kv/\(path)", #"{"value":"\#(base64(value))"}"#)
                #expect(put?.status == 200, "\(path)")
                #expect(gateway.service.contents[key]?.bytes == value)
                let get = client.request("GET", "/kv/\(path)")
                #expect(get?.json["value"] as? String == base64(value))
            }
        }
    }

    @Test func consistencyParameterOverridesTheDefault() async throws {
        var options = GatewayOptions()
        options.readConsistency = .stale
        try await GatewayHarness.run(options) { gateway in
            let client = gateway.client()
            for target in [
                "/kv/a2V5", "/kv/a2V5?consistency=linearizable", "/kv/a2V5?consistency=stale",
                "/kv/range?consistency=linearizable",
            ] {
                #expect([200, 404].contains(client.request("GET", target)?.status))
            }
            #expect(client.request("POST", "/kv/range?consistency=linearizable", "{}")?.status == 200)
            #expect(
                gateway.service.consistencies == [.stale, .linearizable, .stale, .linearizable, .linearizable])
        }
    }

    static let outcomes: [(AnyOutcome, isWrite: Bool, status: Int, outcome: String?, retry: Bool, mention: String)] =
        [
            (.notApplied(.overloaded), true, 429, "not_applied", true, "try again"),
            (.notApplied(.engineBehind), true, 429, "not_applied", true, "flushes and merges are behind"),
            (.notApplied(.noQuorum), true, 503, "not_applied", true, "majority"),
            (.notApplied(.notReady("joining")), true, 503, "not_applied", true, "joining"),
            (.notApplied(.diskFull), true, 507, "not_applied", false, "disk"),
            (.notApplied(.failed("log 7 is corrupt")), true, 503, "not_applied", false, "log 7 is corrupt"),
            (.notApplied(.notLeader(leader: nil)), true, 503, "not_applied", true, "no leader is known"),
            (
                .notApplied(.notLeader(leader: APIAddress("h:1"))), true, 307, "not_applied", false,
                "redirecting to leader"
            ),
            (.unknown(.leadershipLost), true, 503, "unknown", false, "may still take effect"),
            (.unknown(.timedOut), true, 503, "unknown", false, "may still take effect"),
            (.unknown(.stopping), true, 503, "unknown", false, "may still take effect"),
            (.notServed(.noQuorum), false, 503, nil, true, "consistency=stale"),
            (.notServed(.notLeader(leader: nil)), false, 503, nil, true, "consistency=stale"),
            (
                .notServed(.behind), false, 503, nil, true,
                "this node is behind: it has not yet applied what this read must see, and the read timed out; "
                    + "without min_index, consistency=stale reads what this node has"
            ),
            (.notServed(.overloaded), false, 429, nil, true, "try again"),
            (.notServed(.notReady("installing a snapshot")), false, 503, nil, true, "installing a snapshot"),
            (.notServed(.unreadable(node: "node7", error: "table 2 is corrupt")), false, 503, nil, true, "node7"),
            (.notServed(.failed("table 3 is corrupt")), false, 503, nil, false, "table 3"),
        ]

    @Test func nodeRejectionsMapToStatusOutcomeAndRetryAfter() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            for (dictated, isWrite, status, outcome, retry, mention) in Self.outcomes {
                gateway.service.dictated = dictated
                let answers =
                    isWrite
                    ? [
                        client.request("PUT", "/kv/a2V5", #"{"value":""}"#), client.request("DELETE", "/kv/a2V5"),
                        client.request("POST", "/kv/batch", #"{"keys":["YQ=="],"values":[""]}"#),
                    ]
                    : [
                        client.request("GET", "/kv/a2V5"), client.request("GET", "/kv/range"),
                        client.request("POST", "/kv/range", "{}"),
                    ]
                for answer in answers {
                    let answer = try #require(answer)
                    #expect(answer.status == status, "\(dictated)")
                    #expect(answer.outcome == outcome, "\(dictated)")
                    #expect((answer.headers["retry-after"] != nil) == retry, "\(dictated)")
                    #expect(answer.error.contains(mention), "\(answer.error)")
                    #expect((answer.headers["location"] != nil) == (status == 307))
                }
            }
        }
    }
}
