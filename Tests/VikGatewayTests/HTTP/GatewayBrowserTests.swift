import Testing
import VikGateway
import VikTestSupport

/// Requests that web pages make browsers send, and those that come through proxies.
@Suite(.serialized, .ownThreads) struct GatewayBrowserTests {
    static let member = #"{"node_id":"node4","address":"10.0.0.4:8081"}"#
    static let foreign = "Origin: http://evil.example"

    /// A page can send all of these without a preflight request.
    @Test func crossOriginPagesCannotAdministerTheCluster() async throws {
        try await GatewayHarness.run { gateway in
            for port in [gateway.port, gateway.admin.port] {
                let client = TestClient(port: port)
                for field in [Self.foreign, "Origin: null", "Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-site"] {
                    let added = client.request(
                        "POST", "/cluster/members", Self.member, headers: [field], contentType: nil)
                    #expect(added?.status == 403, "\(field)")
                    #expect(client.request("POST", "/cluster/leader", headers: [field])?.status == 403, "\(field)")
                    #expect(client.request("GET", "/cluster/state-hash", headers: [field])?.status == 403, "\(field)")
                }
                let form = client.request(
                    "POST", "/cluster/members", Self.member, headers: ["Sec-Fetch-Site: same-origin"],
                    contentType: "application/x-www-form-urlencoded")
                #expect(form?.status == 415)
                let text = client.request("POST", "/cluster/members/node4/promote", "x", contentType: "text/plain")
                #expect(text?.status == 415)
            }
            #expect(gateway.service.wishes.isEmpty)
            #expect(gateway.service.consistencies.isEmpty)
        }
    }

    @Test func nonBrowserClientsNeedNoJSONContentType() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            // As curl -d does.
            let form = "application/x-www-form-urlencoded"
            // The second one is Node.js, and the third is Go after a redirect.
            for headers in [[], ["Sec-Fetch-Mode: cors"], ["Referer: http://localhost:8082/cluster/members"]] {
                for type in [nil, form] {
                    let added = client.request(
                        "POST", "/cluster/members", Self.member, headers: headers, contentType: type)
                    #expect(added?.status == 200)
                }
            }
            for (method, target, body) in [
                ("PUT", "/kv/YQ", #"{"value":""}"#), ("POST", "/kv/batch", #"{"keys":["YQ=="],"values":[""]}"#),
                ("POST", "/kv/txn", #"{"then":[{"op":"get","key":"YQ=="}]}"#), ("POST", "/kv/range", "{}"),
                ("POST", "/cluster/members", Self.member), ("POST", "/cluster/leader", #"{"node_id":"node2"}"#),
            ] {
                #expect(client.request(method, target, body, contentType: form)?.status == 200, "\(target)")
            }
            #expect(client.request("POST", "/maintenance/merge", "", contentType: form)?.status == 200)
        }
    }

    /// A page whose host name was rebound to this node after it loaded.
    @Test func adminRequestsToUnknownHostsAreRejectedAgainstDNSRebinding() async throws {
        try await GatewayHarness.run(announcedAs: "node1.example:8080") { gateway in
            for port in [gateway.port, gateway.admin.port] {
                let client = TestClient(port: port)
                func status(_ target: String, _ host: String) -> Int? {
                    client.send("POST \(target) HTTP/1.1\r\nHost: \(host)\r\n\r\n")
                    return client.response()?.status
                }
                let before = gateway.service.wishes.count
                #expect(status("/cluster/leader", "evil.example") == 403)
                #expect(status("http://evil.example/cluster/leader", "localhost") == 403)
                #expect(gateway.service.wishes.count == before)
                #expect(status("http://localhost/cluster/leader", "evil.example") == 200)
                #expect(status("/cluster/leader", "localhost:1") == 200)
                #expect(status("/cluster/leader", "node1.example") == 200)
                #expect(gateway.service.wishes.count == before + 3)
            }
        }
    }

    /// A client behind a proxy on the node's machine does not count as local.
    @Test func proxiedAdminRequestsAreAcceptedOnlyOnTheAdminPort() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            let fields = [
                "X-Forwarded-For: 192.0.2.1", "x-forwarded-proto: https", "X-Forwarded-By: p",
                "Forwarded: for=192.0.2.1",
                "X-Real-IP: 192.0.2.1", "Via: 1.1 proxy",
            ]
            for field in fields {
                let answer = client.request("POST", "/cluster/leader", headers: [field])
                #expect(answer?.status == 403, "\(field)")
                #expect(answer?.error.contains("-admin-addr") == true, "\(field)")
                #expect(client.request("PUT", "/kv/a2V5", #"{"value":""}"#, headers: [field])?.status == 200)
            }
            #expect(gateway.service.wishes.isEmpty)
            let admin = TestClient(port: gateway.admin.port)
            #expect(admin.request("POST", "/cluster/leader", headers: fields)?.status == 200)
        }
    }

    @Test func crossOriginPagesCannotWrite() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            for (method, target, body) in [
                ("PUT", "/kv/a2V5", #"{"value":""}"#), ("DELETE", "/kv/a2V5", nil), ("POST", "/kv/range", "{}"),
                ("POST", "/kv/batch", #"{"keys":["YQ=="],"values":[""]}"#),
            ] {
                let answer = try #require(client.request(method, target, body, headers: [Self.foreign]))
                #expect(answer.status == 403, "\(method) \(target)")
                #expect(answer.error.contains("-allowed-origins"), "\(method) \(target)")
                #expect(answer.outcome == (target == "/kv/range" ? nil : "not_applied"))
            }
            #expect(gateway.service.writes == 0)
            // The browser does not show them the response.
            let read = try #require(client.request("GET", "/kv/range", headers: [Self.foreign]))
            #expect(read.status == 200)
            #expect(read.headers["access-control-allow-origin"] == nil)
            let asked = client.request(
                "OPTIONS", "/kv/a2V5", headers: [Self.foreign, "Access-Control-Request-Method: PUT"])
            #expect(asked?.status == 403)
            #expect(client.request("OPTIONS", "/kv/a2V5", headers: [Self.foreign])?.status == 405)
        }
    }

    @Test func allowedOriginsGetCORSHeadersOnEveryResponse() async throws {
        var options = GatewayOptions()
        options.browserRules = BrowserRules(allowedOrigins: ["https://ui.example"])
        try await GatewayHarness.run(options) { gateway in
            let client = gateway.client()
            let page = ["Origin: https://ui.example", "Sec-Fetch-Site: cross-site"]
            let asked = try #require(
                client.request("OPTIONS", "/kv/a2V5", headers: page + ["Access-Control-Request-Method: PUT"]))
            #expect(asked.status == 204)
            #expect(asked.headers["content-length"] == nil)
            #expect(asked.headers["access-control-allow-methods"]?.contains("PUT") == true)
            #expect(
                asked.headers["access-control-allow-headers"]
                    == "Content-Type, If-Match, If-None-Match, Idempotency-Key, Idempotency-Since, Last-Event-ID, "
                    + "Authorization")
            // The page can read errors too.
            for (method, target, body, status) in [
                ("PUT", "/kv/a2V5", #"{"value":"YWJj"}"#, 200), ("GET", "/kv/a2V5", nil, 200),
                ("HEAD", "/kv/a2V5", nil, 200), ("GET", "/kv/bm9uZQ", nil, 404), ("GET", "/nothing", nil, 404),
                ("PUT", "/kv/a2V5", "{}", 400), ("POST", "/cluster/leader", nil, 403),
            ] {
                let answer = try #require(client.request(method, target, body, headers: page))
                #expect(answer.status == status, "\(method) \(target)")
                #expect(answer.headers["access-control-allow-origin"] == "https://ui.example", "\(method) \(target)")
                #expect(answer.headers["vary"] == "Origin")
            }
            #expect(client.request("GET", "/kv/a2V5", headers: page)?.json["value"] as? String == "YWJj")
            #expect(client.request("GET", "/kv/a2V5")?.headers["access-control-allow-origin"] == nil)
            gateway.service.status = ScriptedService.follower(of: "10.0.0.1:8080")
            let redirect = try #require(client.request("DELETE", "/kv/a2V5", headers: page))
            #expect(redirect.status == 307)
            #expect(redirect.headers["location"] == "http://10.0.0.1:8080/kv/a2V5")
            #expect(redirect.headers["access-control-allow-origin"] == "https://ui.example")
        }
    }

    @Test(
        arguments: [
            ("evil.example", "Accept-Language: en", false, 403), ("evil.example", "accept-language:", false, 403),
            ("kv.example:8080", "Accept-Language: en", false, 200),
            ("10.1.2.3:8080", "Accept-Language: en", false, 200),
            ("alias.example", "Accept: */*", false, 200), ("alias.example", "Accept-Language: en", true, 200),
            ("alias.example", "Accept-Language: *\r\nSec-Fetch-Mode: cors", false, 200),
        ])
    func onlyABrowserOverPlainHTTPMustUseAKnownName(host: String, headers: String, isSecure: Bool, status: Int)
        async throws
    {
        var options = GatewayOptions()
        options.browserRules = BrowserRules(allowedHosts: ["kv.example"])
        options.browserRules.usesHTTPS = isSecure
        try await GatewayHarness.run(options) { gateway in
            let client = gateway.client()
            client.send("GET /kv/range HTTP/1.1\r\nHost: \(host)\r\n\(headers)\r\n\r\n")
            #expect(client.response()?.status == status)
        }
    }
}
