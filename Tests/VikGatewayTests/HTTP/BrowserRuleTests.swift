import Testing
import VikGateway

/// A table of which requests from web pages and proxies are rejected.
@Suite struct BrowserRuleTests {
    struct Row: CustomTestStringConvertible {
        let testDescription: String
        /// Several values that are treated the same way.
        let hosts: [String]
        let source: RequestSource
        /// For each ``BrowserRules/Purpose``, in order.
        let objections: [BrowserRules.Objection?]

        init(
            _ name: String, at hosts: [String] = ["localhost:8080"], origin: String? = nil,
            isCrossOrigin: Bool = false, isForwarded: Bool = false, _ objections: [BrowserRules.Objection?]
        ) {
            testDescription = name
            self.hosts = hosts
            var source = RequestSource()
            source.origin = origin
            source.isCrossOrigin = isCrossOrigin
            source.isForwarded = isForwarded
            self.source = source
            self.objections = objections
        }
    }

    static let knownHosts = [
        "localhost", "LocalHost.:1", "127.0.0.1:8080", "127.1", "[::1]:8080", "10.0.0.5:8080", "[fd00::5]",
        "node1.example:8080", "NODE1.example", "",
    ]
    static let unknownHosts = [
        "evil.example:8080", "localhost.evil.example", "127.0.0.1.evil.example", "0.0.0.0:8080", "[::]:8080", "0:8080",
        "user@localhost", "localhost:x", "::1", " ",
    ]

    static let table = [
        Row("a tool", at: knownHosts, [nil, nil, nil, nil]),
        Row(
            "a tool at an unknown host", at: unknownHosts, [nil, nil, .unknownHost, .unknownHost]),
        Row("a proxy", at: knownHosts, isForwarded: true, [nil, nil, nil, .forwarded]),
        Row(
            "a proxy at an unknown host", at: unknownHosts, isForwarded: true, [nil, nil, .unknownHost, .forwarded]),
        Row("a page of this node", origin: "http://localhost:8080", [nil, nil, nil, nil]),
        Row("behind TLS", at: ["node1.example"], origin: "https://node1.example", [nil, nil, nil, nil]),
        Row("by address", at: ["10.0.0.5:8080"], origin: "http://10.0.0.5:8080", [nil, nil, nil, nil]),
        Row("another origin", origin: "http://evil.example", [nil, .foreignPage, .adminPage, .adminPage]),
        Row("another port", origin: "http://localhost:3000", [nil, .foreignPage, .adminPage, .adminPage]),
        Row("no port", origin: "http://localhost", [nil, .foreignPage, .adminPage, .adminPage]),
        Row("a longer name", origin: "http://xlocalhost:8080", [nil, .foreignPage, .adminPage, .adminPage]),
        Row("an unnamed page", origin: "null", [nil, .foreignPage, .adminPage, .adminPage]),
        Row("an empty origin", at: ["localhost", ""], origin: "", [nil, .foreignPage, .adminPage, .adminPage]),
        Row("Sec-Fetch-Site alone", isCrossOrigin: true, [nil, .foreignPage, .adminPage, .adminPage]),
        Row(
            "fields that contradict each other", origin: "http://localhost:8080", isCrossOrigin: true,
            [nil, .foreignPage, .adminPage, .adminPage]),
        Row(
            "a rebound name", at: ["evil.example:8080"], origin: "http://evil.example:8080",
            [nil, .foreignPage, .unknownHost, .unknownHost]),
        Row(
            "an allowed origin", at: knownHosts, origin: "https://ui.example", isCrossOrigin: true,
            [nil, nil, .adminPage, .adminPage]),
        Row(
            "an allowed origin at an unknown host", at: unknownHosts, origin: "https://ui.example",
            [nil, nil, .unknownHost, .unknownHost]),
        Row(
            "an allowed origin by another scheme", origin: "http://ui.example",
            [nil, .foreignPage, .adminPage, .adminPage]),
    ]

    @Test(arguments: table) func requestsAreRejectedByHostOriginProxyAndPurpose(_ row: Row) {
        for allowedHosts in [[], ["kv.example"]] {
            var rules = BrowserRules(allowedHosts: allowedHosts, allowedOrigins: ["https://ui.example"])
            rules.addHost(of: "node1.example:8080")
            for host in row.hosts {
                let objections = BrowserRules.Purpose.allCases.map {
                    rules.objection(to: row.source, at: host, for: $0)
                }
                #expect(objections == row.objections, "at \(host), allowed hosts \(allowedHosts)")
            }
        }
    }

    @Test func allowedHostsLocalhostAndIPAddressesAreAccepted() {
        let rules = BrowserRules(allowedHosts: ["KV.example"])
        for host in ["kv.example", "kv.example:443", "localhost", "10.0.0.5"] {
            for purpose in BrowserRules.Purpose.allCases {
                #expect(rules.objection(to: RequestSource(), at: host, for: purpose) == nil, "\(host)")
            }
        }
    }
}
