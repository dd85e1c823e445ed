import Foundation
import NIOCore
import Testing
import VikDB
import VikNetwork
import VikService
import VikServiceTestSupport
import VikStorage
import VikStoreTools
import VikTestSupport
import VikWire

/// Creating, rotating and presenting tokens, and what is recorded about them.
@Suite(.ownThreads) struct TokenManagementTests {
    private static func secret(of token: String) -> String { String(token.drop { $0 != "." }.dropFirst()) }

    @Test func bothSecretsWorkUntilARotationEnds() throws {
        try TokenNode.run { node in
            func rotate() throws -> String {
                try #require(
                    try node.send("POST", "/auth/tokens/app/rotation", as: node.admin).json["token"] as? String)
            }
            func statuses(_ tokens: String...) throws -> [Int] {
                try tokens.map { try node.status("GET", "/auth/self", as: $0) }
            }
            let first = try node.create("app")
            #expect(try node.status("POST", "/auth/tokens/app/rotation/finish", as: node.admin) == 409)
            let second = try rotate()
            #expect(try statuses(first, second) == [200, 200])
            #expect(try node.status("POST", "/auth/tokens/app/rotation", as: node.admin) == 409)
            try node.send("DELETE", "/auth/tokens/app/rotation", as: node.admin)
            let third = try rotate()
            try node.send("POST", "/auth/tokens/app/rotation/finish", as: node.admin)
            #expect(try statuses(first, second, third) == [401, 401, 200])
        }
    }

    @Test func tokensAreListedByNameInPages() throws {
        try TokenNode.run { node in
            _ = try node.create("b", "read:caf%C3%A9%2C", "metrics", "metrics")
            let first = try node.send("GET", "/auth/tokens?limit=1", as: node.admin)
            let second = try node.send("GET", try #require(first.json["next_path"] as? String), as: node.admin)
            #expect(first.text.contains(#""mode":"enforce","tokens":[{"name":"admin","allow":["admin"]"#))
            #expect(second.text.contains(#"[{"name":"b","allow":["read:caf%C3%A9%2C","metrics"]"#))
            #expect(second.json["next_path"] == nil)
        }
    }

    @Test func enforcingNeedsAnAdminToken() throws {
        try TokenNode.run(mode: "off") { node in
            let statuses = try [nil, "admin.wrong", try node.create("app", "read:"), TokenNode.root].map {
                try node.status("PUT", "/auth/mode", #"{"mode":"enforce"}"#, as: $0)
            }
            #expect(statuses == [401, 401, 403, 200])
        }
    }

    @Test(arguments: [(PeerSecurity.none, false, 409), (.secret, true, 409), (.secret, false, 501)])
    func enforcingNeedsAuthenticatedPeers(security: PeerSecurity, acceptsPlainPeers: Bool, status: Int) throws {
        try EmbeddedGateway.run { gateway in
            _ = gateway.service.registry.apply(
                .create(name: "a", TokenSecret(text: "s".utf8).hashes, Rights([.admin])), at: 2, level: .newest)
            gateway.service.status.peerSecurity = security
            gateway.service.status.acceptsPlainPeers = acceptsPlainPeers
            let answer = try gateway.client().request(
                "PUT", "/auth/mode", #"{"mode":"enforce"}"#, headers: ["Authorization: Bearer a.s"])
            // The scripted node rejects any token command that reaches it.
            #expect(answer?.status == status)
        }
    }

    @Test func enforcingFailsIfItsAdminIsDeletedOnTheWay() throws {
        try EmbeddedGateway.run { gateway in
            let service = gateway.service
            let client = try gateway.client()
            _ = service.registry.apply(
                .create(name: "a", TokenSecret(text: "s".utf8).hashes, Rights([.admin])), at: 2, level: .newest)
            service.status.peerSecurity = .secret
            service.dictated = .notApplied(.tokensChanged)
            service.hold()
            client.send(
                "PUT /auth/mode HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer a.s\r\nContent-Length: 18\r\n\r\n"
                    + #"{"mode":"enforce"}"#)
            _ = service.registry.apply(.delete(name: "a"), at: 3, level: .newest)
            service.dictated = .served(.changes(nil), index: 3)
            service.release()
            #expect(client.response()?.status == 401)
        }
    }

    /// A node that replays its log begins to enforce tokens during a read, before it has applied the client's token.
    @Test(arguments: [true, false]) func readIsDeniedOnlyAfterTheNodeHasCaughtUp(tokenExists: Bool) throws {
        try EmbeddedGateway.run { gateway in
            let service = gateway.service
            let client = try gateway.client()
            let hashes = TokenSecret(text: "s".utf8).hashes
            _ = service.registry.apply(.create(name: "a", hashes, Rights([.admin])), at: 2, level: .newest)
            service.hold()
            client.send("GET /raw/k?consistency=stale HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer b.s\r\n\r\n")
            _ = service.registry.apply(.setMode(.enforce), at: 3, level: .newest)
            service.dictated = .served(.changes(nil), index: 4)
            service.release()
            service.hold()
            #expect(client.response() == nil && service.heldCount == 1)

            if tokenExists {
                _ = service.registry.apply(.create(name: "b", hashes, Rights([.admin])), at: 4, level: .newest)
            }
            service.dictated = nil
            service.release()
            #expect(client.response()?.status == (tokenExists ? 404 : 401))
        }
    }

    @Test func watchIsNotDeniedWhileTheNodeCatchesUpForIt() throws {
        try EmbeddedGateway.run { gateway in
            let service = gateway.service
            let client = try gateway.client()
            let hashes = TokenSecret(text: "s".utf8).hashes
            _ = service.registry.apply(.create(name: "a", hashes, Rights([.admin])), at: 2, level: .newest)
            service.dictated = .served(.changes(nil), index: 3)
            service.hold()
            client.send("GET /kv/watch HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer b.s\r\n\r\n")
            _ = service.registry.apply(.setMode(.enforce), at: 3, level: .newest)
            gateway.advance(by: .milliseconds(500))
            #expect(client.response() == nil)
            service.release()
            #expect(client.response()?.status == 401)
        }
    }

    @Test func aRemoteAdminCanReturnToEnforcementFromEveryMode() throws {
        try TokenNode.run { node in
            func set(_ mode: String, as token: String?) throws -> Int {
                let remote = ["X-Forwarded-For: 192.0.2.1"]
                return try node.send("PUT", "/auth/mode", #"{"mode":"\#(mode)"}"#, as: token, headers: remote).status
            }
            let others = [nil, "admin.wrong", try node.create("app", "read:", "write:")]
            for mode in ["observe", "off"] {
                #expect(try set(mode, as: node.admin) == 200)
                #expect(try others.map { try set("off", as: $0) } == [403, 403, 403])
                #expect(try set("enforce", as: node.admin) == 200)
            }
        }
    }

    @Test(
        .needsReleaseBuild,
        arguments: [
            (#"{"name":"a.b","allow":[]}"#, 400), (#"{"name":"","allow":[]}"#, 400), (#"{"name":"a"}"#, 400),
            (#"{"name":"a","allow":["read"]}"#, 400), (#"{"name":"a","allow":["root"]}"#, 400),
            (#"{"name":"a","allow":["read:a/*"]}"#, 400), (#"{"name":"a","allow":["read:100%"]}"#, 400),
            (#"{"name":"a","allow":\#((0...64).map { "read:\($0)/" })}"#, 413),
            (#"{"name":"a","allow":["read:\#(String(repeating: "x", count: 4_097))"]}"#, 413),
            (#"{"name":"admin","allow":[]}"#, 409),
        ])
    func anInvalidTokenIsNotCreated(body: String, status: Int) throws {
        try TokenNode.run { node throws in
            #expect(try node.status("POST", "/auth/tokens", body, as: node.admin) == status)
            #expect(try (node.send("GET", "/auth/tokens", as: node.admin).json["tokens"] as? [Any])?.count == 1)
        }
    }

    @Test func anAdminCannotLockItselfOut() throws {
        try TokenNode.run { node throws in
            #expect(try node.status("DELETE", "/auth/tokens/admin", as: node.admin) == 409)
            #expect(try node.status("PUT", "/auth/tokens/admin", #"{"allow":["read:"]}"#, as: node.admin) == 409)
            #expect(try node.status("PUT", "/auth/tokens/admin", #"{"allow":["admin"]}"#, as: node.admin) == 200)
            #expect(try node.status("DELETE", "/auth/tokens/admin", as: node.create("other", "admin")) == 200)
        }
    }

    @Test func anAdminCannotDropTheSecretThatItIsUsing() throws {
        try TokenNode.run { node in
            let path = "/auth/tokens/admin/rotation"
            let new = try #require(try node.send("POST", path, as: node.admin).json["token"] as? String)
            #expect(try node.status("POST", path + "/finish", as: node.admin) == 409)
            #expect(try node.status("DELETE", path, as: new) == 409)
            #expect(try node.status("POST", path + "/finish", as: new) == 200)
        }
    }

    @Test func creatingATokenWithAGivenSecretCanBeRepeated() throws {
        try TokenNode.run { node in
            let secret = "k3J9xQ2mVb7Lr0ZtWc5Hn8Ye1UaP4sGd"
            let other = "Zt0rL7bVm2Qx9J3kdGs4PaU1eY8nH5cW"
            func create(_ secret: String, _ right: String = "read:") throws -> HTTPAnswer {
                let body = #"{"name":"app","allow":["\#(right)"],"secret":"\#(secret)"}"#
                return try node.send("POST", "/auth/tokens", body, as: node.admin)
            }
            let answers = [
                try create(String(repeating: "hunter2", count: 6)), try create(secret), try create("app." + secret),
                try create(other), try create(secret, "admin"),
            ]
            #expect(answers.map(\.status) == [400, 200, 200, 409, 409])
            #expect(try node.send("GET", "/auth/self", as: "app." + secret).json["allow"] as? [String] == ["read:"])
            #expect(try !(answers.map(\.text) + node.log + node.audit()).contains { $0.contains(secret) })
        }
    }

    @Test func lastUseIsTrackedForEachSecretWithoutAWrite() throws {
        try TokenNode.run { node in
            func list() throws -> (used: [Bool], index: Int?) {
                let json = try node.send("GET", "/auth/tokens?last_used=true&from=app", as: node.admin).json
                let times = try #require((json["tokens"] as? [[String: Any]])?.first?["last_used"] as? [Any])
                let now = Int(Date.now.timeIntervalSince1970)
                #expect((json["tracked_since"] as? Int).map { abs($0 - now) < 3_600 } == true)
                return (times.map { ($0 as? Int).map { abs($0 - now) < 60 } ?? false }, json["index"] as? Int)
            }
            _ = try node.create("app")
            let new = try node.send("POST", "/auth/tokens/app/rotation", as: node.admin).json["token"] as? String
            try node.send("GET", "/auth/self", as: "app.wrong")
            let before = try list()
            try node.send("GET", "/auth/self", as: new)
            #expect(try before.used == [false, false] && list() == ([false, true], before.index))
            try node.send("POST", "/auth/tokens/app/rotation/finish", as: node.admin)
            #expect(try list().used == [true])
        }
    }

    @Test(
        .needsReleaseBuild,
        arguments: [
            ("Accept: */*", true), ("Sec-Fetch-Site: same-origin", false), ("X-Requested-With: vikdb", false),
            ("Upgrade-Insecure-Requests: 1", false),
        ])
    func basicIsOfferedExceptToBrowsers(header: String, isOffered: Bool) throws {
        try TokenNode.run { node in
            let challenge = try #require(
                try node.send("GET", "/raw/k", as: nil, headers: [header]).headers["www-authenticate"])
            #expect(challenge.contains("Bearer") && challenge.contains("Basic") == isOffered)
        }
    }

    @Test func malformedAdminRequestsWithoutTheRightAreCountedAndFloodNoLog() throws {
        try TokenNode.run { node in
            let client = node.node.client()
            let headers = ["Authorization: Bearer " + (try node.create("app"))]
            for _ in 0..<100 {
                _ = client.request("POST", "/cluster/members", "{}", headers: headers, contentType: "text/plain")
            }
            #expect(try node.metric(#"vikdb_auth_failures_total{reason="forbidden",action="rejected"}"#) == 100)
            #expect(try 10...20 ~= node.audit().count { $0.contains("/cluster/members") })
        }
    }

    @Test(.needsReleaseBuild, arguments: ["off", "observe", "enforce"]) func auditLogNamesOnlyAProvenTokenAsTheActor(
        mode: String
    ) throws {
        try TokenNode.run(mode: mode) { node in
            for (key, token) in [("a", "admin.wrong"), ("b", node.admin), ("c", TokenNode.root)] {
                try node.send("PUT", "/raw/" + key, "", as: token)
            }
            let lines = try node.audit().filter { $0.contains(#""route":"/raw/"#) }
            try #require(lines.count == 3)
            #expect(lines[0].contains(#""claimed_token":"admin""#) && !lines[0].contains(#""token":"#))
            #expect(lines[1].contains(#""token":"admin""#) && !lines[1].contains("root"))
            #expect(lines[2].contains(#""token":"root","root":true"#))
        }
    }

    @Test func bearerAndBasicCredentialsAreAcceptedAndNothingElse() throws {
        try TokenNode.run { node throws in
            let token = node.admin
            let basic = base64("admin:" + Self.secret(of: node.admin))
            func status(_ values: String...) throws -> Int {
                try node.send("GET", "/auth/self", as: nil, headers: values.map { "Authorization: " + $0 }).status
            }
            for value in ["Bearer " + token, "bearer \t \(token) ", "BASIC " + basic] {
                #expect(try status(value) == 200)
            }
            for value in [token, "", "Bearer", "Bearer admin.", "Bearer \(token) x", "Basic ???", "Digest " + token] {
                #expect(try status(value) == 401, "\(value)")
            }
            #expect(try status("Bearer " + token, "Bearer " + token) == 401)
            #expect(try node.send("GET", "/metrics?token=" + token, as: nil).headers["www-authenticate"] != nil)
        }
    }

    @Test func anEtcdSessionWorksOnlyOnEtcdsRoutesAndWhileItsSecretDoes() throws {
        try TokenNode.run { node in
            let secret = Self.secret(of: try node.create("app", "read:"))
            func authenticate(_ password: String) throws -> HTTPAnswer {
                try node.send("POST", "/v3/auth/authenticate", #"{"name":"app","password":"\#(password)"}"#, as: nil)
            }
            let session = try #require(try authenticate(secret).json["token"] as? String)
            func range() throws -> HTTPAnswer {
                try node.send(
                    "POST", "/v3/kv/range", #"{"key":"YQ=="}"#, as: nil, headers: ["Authorization: " + session])
            }
            #expect(!session.contains(secret))
            #expect(try range().status == 200)
            #expect(try node.status("GET", "/auth/self", as: session) == 401)
            #expect(try authenticate(Self.secret(of: session)).error.hasPrefix("etcdserver: authentication failed"))
            try node.send("POST", "/auth/tokens/app/rotation", as: node.admin)
            try node.send("POST", "/auth/tokens/app/rotation/finish", as: node.admin)
            #expect(try range().error == "etcdserver: invalid auth token")
        }
    }

    @Test func theRootTokenIsLoggedAtEachUseUntilItIsWithdrawn() throws {
        try TokenNode.run { node throws in
            let earlier = node.log.count
            for _ in 0..<3 { #expect(try node.status("GET", "/auth/tokens", as: TokenNode.root) == 200) }
            #expect(node.log.dropFirst(earlier).count { $0.contains("root token") } == 3)
            node.rootToken.replace(with: nil)
            #expect(try node.status("GET", "/auth/tokens", as: TokenNode.root) == 401)
        }
    }

    @Test func theRootTokenIsAnAdminBeforeAnyTokenExists() throws {
        let token = Rotating<Token?>(try TokenFile.rootToken(Array(TokenNode.root.utf8)))
        try withNode {
            $0.rootToken = token
        } _: { node in
            let headers = ["X-Forwarded-For: 192.0.2.1", "Authorization: Bearer " + TokenNode.root]
            #expect(node.client().request("GET", "/cluster/state-hash", headers: headers)?.status == 200)
        }
    }

    @Test func observingCountsAndLogsWhatItServes() throws {
        try TokenNode.run(mode: "observe") { node in
            for token in [nil, nil, try node.create("app", "read:"), node.admin] {
                #expect(try node.status("PUT", "/raw/k", "", as: token) == 200)
            }
            #expect(try node.metric(#"vikdb_auth_failures_total{reason="unauthorized",action="observed"}"#) == 2)
            #expect(try node.metric(#"vikdb_auth_failures_total{reason="forbidden",action="observed"}"#) == 1)
            #expect(node.log.count { $0.contains("would deny") } == 2)
            #expect(node.log.count { $0.contains("plain HTTP") } == 1)
        }
    }

    @Test func failedAttemptsAreAllCountedButFloodNoLog() throws {
        try TokenNode.run { node in
            for number in 0..<200 { try node.send("GET", "/raw/k", as: "guess\(number).secret") }
            try node.send("GET", "/raw/k", as: node.create("app"))
            #expect(try node.metric(#"vikdb_auth_failures_total{reason="unauthorized",action="rejected"}"#) == 200)
            let audit = try node.audit()
            // The limit is per minute, and one may end in between.
            #expect(10...20 ~= audit.count { $0.contains(#""status":401"#) })
            #expect(audit.contains { $0.contains(#""token":"app""#) && $0.contains(#""omitted":"#) })
            #expect(2...3 ~= node.log.count { $0.contains("denied") })
        }
    }

    @Test func noSecretIsStoredLoggedOrEchoed() throws {
        try TokenNode.run { node in
            let created = try node.send("POST", "/auth/tokens", #"{"name":"app","allow":["read:a"]}"#, as: node.admin)
            #expect(created.headers["cache-control"] == "no-store")
            let token = try #require(created.json["token"] as? String)
            let secret = Self.secret(of: token)
            let answers = [
                try node.send("GET", "/raw/b", as: token), try node.send("GET", "/raw/b", as: secret + ".app"),
                try node.send("GET", "/raw/b", as: token + "0"), try node.send("GET", "/raw/b", as: secret),
                try node.send("GET", "/auth/self", as: token), try node.send("GET", "/auth/tokens", as: node.admin),
                try node.send("DELETE", "/auth/tokens/" + token, as: node.admin),
                try node.send("DELETE", "/auth/tokens/" + secret, as: node.admin),
                try node.send("POST", "/v3/auth/authenticate", #"{"name":"\#(secret)","password":"app"}"#, as: nil),
            ]
            var texts = answers.map(\.text) + node.log + (try node.audit())
            var pieces = [try node.send("GET", "/cluster/backup", as: node.admin).body, []]
            var backup = try BackupReader { .init(bytes: pieces.isEmpty ? [] : pieces.removeFirst()) }
            while let records = try backup.next() {
                texts.append(String(decoding: records.readableBytesView, as: UTF8.self))
            }
            #expect(backup.tokens.count == 2)
            for name in try FileManager.default.contentsOfDirectory(atPath: node.directory + "/wal") {
                let bytes = FileManager.default.contents(atPath: node.directory + "/wal/" + name) ?? Data()
                texts.append(String(decoding: bytes.prefix(1 << 16), as: UTF8.self))
            }
            for secret in [secret, Self.secret(of: node.admin)] {
                #expect(!texts.contains { $0.utf8.firstRange(of: secret.utf8) != nil })
            }
        }
    }
}
