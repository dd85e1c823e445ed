import Testing
import VikTestSupport
import VikWire

/// Bodies on routes that take none.
@Suite struct UnusedBodyTests {
    private static let misplaced: [(String, String, String, String)] = [
        ("DELETE", "/kv/range", #"{"prefix":"dG1wLw=="}"#, "?prefix="),
        ("DELETE", "/kv/range?all=true", #"{"prefix":"dG1wLw=="}"#, "?prefix="),
        ("DELETE", "/kv/range?all=true", "'{prefix:tmp/}'", "?prefix="),
        ("DELETE", "/kv/range?all=true", "\u{FEFF}" + #"{"range":{"startKey" : "YQ"}}"#, "?start="),
        ("DELETE", "/kv/range?all=true", #"{"note":"\"","keys":["YQ=="]}"#, "\"keys\""),
        ("DELETE", "/kv/range?start=log/", "end=log/2026", "?end="),
        ("DELETE", "/kv/range?prefix=a", "prefix=ab", "?prefix="),
        ("DELETE", "/kv/range?prefix=a", #"{"count_only":true}"#, "\"count_only\""),
        ("DELETE", "/kv/range?prefix=a", "dry-run", "\"dry-run\""),
        ("DELETE", "/kv/range?start=a", "--x\r\nContent-Disposition: form-data; name=\"end\"\r\n\r\nb\r\n", "?end="),
        ("GET", "/kv/range", #"{"prefix":"YQ=="}"#, "?prefix="),
        ("DELETE", "/kv/YQ", #"{"version":1}"#, "If-Match"),
        ("DELETE", "/raw/a", #"{"value":"\#(String(repeating: "A", count: 100_000))","version":1}"#, "If-Match"),
        ("POST", "/raw/a?increment=1", "ttl=5", "in the URL"),
        ("GET", "/raw/a", "at=3", "in the URL"),
        ("DELETE", "/kv/range", "{}", "no bounds"),
        ("DELETE", "/kv/range", "tmp/", "move the bounds"),
        ("DELETE", "/kv/range?all=true", #""{\"prefix\": \"YQ==\"}""#, "?prefix="),
        ("DELETE", "/kv/range?all=true", #"{"prefix":"YQ=="}"#.map { "\($0)\0" }.joined(), "?prefix="),
        ("DELETE", "/kv/range?all=true", #"{"keys":[]}"#, "/kv/txn"),
        ("DELETE", "/raw/a", #"{"if":{"owner":"me"}}"#, "If-Match"),
    ]

    @Test(arguments: misplaced.indices) func misplacedFieldIsRejectedAndChangesNothing(position: Int) throws {
        let (method, target, body, advice) = Self.misplaced[position]
        try EmbeddedGateway.run { gateway in
            let response = try #require(try gateway.client().request(method, target, body))
            #expect(response.status == 400)
            #expect(response.error.contains(advice), "\(response.text)")
            #expect(gateway.service.writes == 0)
        }
    }

    @Test(arguments: [
        ("/kv/YQ", "{}"), ("/kv/YQ", "null"), ("/kv/YQ", #"{"reason":"version: 2","version":null}"#),
        ("/kv/YQ", #"{"key":"YQ=="}"#), ("/raw/a", "key=a"), ("/kv/range?prefix=a/", #"{"prefix":"a\/"}"#),
        ("/kv/range?prefix=a", #"{"prefix":"YQ==","all":false}"#), ("/kv/range?all=True", "all=true"),
        ("/kv/range?start=YQ&encoding=base64", #"{"start_key":"YQ==","end_key":""}"#),
    ])
    func bodyThatAddsNothingIsDiscarded(target: String, body: String) throws {
        try EmbeddedGateway.run { gateway in
            let response = try #require(try gateway.client().request("DELETE", target, body))
            #expect(response.status == 200, "\(response.text)")
        }
    }

    @Test(arguments: [(1, 200), (2, 400)])
    func versionInTheBodyMustAgreeWithIfMatch(version: Int, status: Int) throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.fill([[97]: []])
            let client = try gateway.client()
            let response = client.request("DELETE", "/raw/a", "version=\(version)", headers: [#"If-Match: "1""#])
            #expect(response?.status == status)
        }
    }

    @Test func bodyThatIsCutOffAnywhereGetsAResponse() throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            for body in [#"{"a\u0041\\":['\ud83d\ude00',b],"end":"\n"}"#, "a%41=%&&=b", Self.misplaced[9].2] {
                for length in 1...body.count {
                    let status = client.request("GET", "/kv/range", String(body.prefix(length)))?.status
                    #expect(status == 200 || status == 400)
                }
            }
        }
    }
}
