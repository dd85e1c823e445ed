import Foundation
import Glibc
import Logging
import NIOCore
import Testing
import VikGateway
import VikNetwork
import VikNetworkTestSupport
import VikPlatform
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// What the audit log records about requests.
@Suite(.serialized, .ownThreads) struct GatewayAuditTests {
    /// An audit log in a directory of its own.
    private final class AuditFile {
        private let directory = TemporaryDirectory()
        let path: String
        let log: AuditLog

        init(includesWrites: Bool = false) throws {
            path = directory.path + "/audit.log"
            log = try AuditLog(path: path, includesWrites: includesWrites, logger: GatewayHarness.silent)
        }

        /// The lines so far, without the braces, and without the time and the address that each begins with.
        func lines(at path: String? = nil) throws -> [String] {
            try #require(log.drain(atMost: .seconds(10)))
            let text = try String(contentsOfFile: path ?? self.path, encoding: .utf8)
            let line = /\{"time":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z","client":"127\.0\.0\.1",(.*)\}/
            return try text.split(separator: "\n").map { text in
                _ = try JSONSerialization.jsonObject(with: Data(text.utf8))
                return String(try #require(text.wholeMatch(of: line), "\(text)").1)
            }
        }
    }

    @Test func membershipAndLeadershipChangesAreAudited() async throws {
        let file = try AuditFile()
        try await GatewayHarness.run(auditLog: file.log) { gateway in
            let client = gateway.client()
            _ = client.request("POST", "/cluster/members", #"{"node_id":"node4","address":"10.0.0.4:8081"}"#)
            _ = client.request("POST", "/cluster/members/node4/promote")
            _ = client.request("POST", "/cluster/leader", #"{"node_id":"node4"}"#)
            _ = client.request("POST", "/cluster/leader")
            gateway.service.dictated = .notChanged(.noSuchMember("node5"))
            _ = client.request("DELETE", "/cluster/members/node5")
            // These are not audited.
            gateway.service.dictated = nil
            _ = client.request("GET", "/cluster/members")
            _ = client.request("DELETE", "/no/such/path")
            _ = client.request("DELETE", "/kv/a2V5")
        }
        let lines = try file.lines()
        try #require(lines.count == 5)
        #expect(
            lines[0]
                == #""method":"POST","route":"/cluster/members","member":"node4","address":"10.0.0.4:8081","status":200"#
        )
        #expect(lines[1] == #""method":"POST","route":"/cluster/members/:id/promote","member":"node4","status":200"#)
        #expect(lines[2] == #""method":"POST","route":"/cluster/leader","member":"node4","status":200"#)
        #expect(lines[3] == #""method":"POST","route":"/cluster/leader","status":200"#)
        let rejected = #""method":"DELETE","route":"/cluster/members/:id","member":"node5","status":404"#
        #expect(lines[4] == rejected + #","reason":"no member is named node5""#)
    }

    @Test func forbiddenRequestsAreAuditedWithTheirReason() async throws {
        let file = try AuditFile()
        var options = GatewayOptions()
        options.browserRules = BrowserRules(allowedHosts: ["kv.example"])
        try await GatewayHarness.run(options, auditLog: file.log) { gateway in
            let client = gateway.client()
            let foreign = "Origin: http://evil.example"
            #expect(client.request("POST", "/kv/batch", "{}", headers: [foreign])?.status == 403)
            let question = [foreign, "Access-Control-Request-Method: PUT"]
            #expect(client.request("OPTIONS", "/kv/a2V5", headers: question)?.status == 403)
            #expect(client.request("POST", "/cluster/leader", headers: ["Via: 1.1 proxy"])?.status == 403)
            client.send("HEAD /kv/a2V5 HTTP/1.1\r\nHost: evil.example\r\nAccept-Language: en\r\n\r\n")
            #expect(client.response(toHead: true)?.status == 403)
        }
        options.adminAccess = .nobody
        try await GatewayHarness.run(options, auditLog: file.log) { gateway in
            #expect(gateway.client().request("GET", "/cluster/state-hash")?.status == 403)
        }
        let expected: [(request: String, objection: BrowserRules.Objection)] = [
            (#""method":"POST","route":"/kv/batch""#, .foreignPage),
            (#""method":"OPTIONS","route":"*""#, .foreignPage),
            (#""method":"POST","route":"/cluster/leader""#, .forwarded),
            (#""method":"HEAD","route":"/kv/:key","key":"a2V5""#, .unknownHost),
        ]
        let lines = try file.lines()
        try #require(lines.count == expected.count + 1)
        for (line, expected) in zip(lines, expected) {
            #expect(line == "\(expected.request),\"status\":403,\"reason\":\"\(expected.objection.rawValue)\"")
        }
        #expect(lines[4].hasPrefix(#""method":"GET","route":"/cluster/state-hash","status":403,"reason":"#))
    }

    @Test func writesAreAuditedWithKeysButWithoutValues() async throws {
        let file = try AuditFile(includesWrites: true)
        let key = base64([UInt8](0...255))
        let keys = (0..<20).map { "\"" + base64("key\($0)") + "\"" }
        try await GatewayHarness.run(auditLog: file.log) { gateway in
            let client = gateway.client()
            let path = "/kv/" + key.replacing("/", with: "%2F")
            #expect(client.request("PUT", path, #"{"value":"c2VjcmV0"}"#)?.status == 200)
            #expect(client.request("PUT", "/kv/a2V5", #"{"value":"c2VjcmV0!"}"#)?.status == 400)
            #expect(client.request("GET", "/kv/a2V5")?.status == 404)
            let values = [String](repeating: "\"c2VjcmV0\"", count: keys.count).joined(separator: ",")
            let batch = #"{"values":[\#(values)],"keys":[\#(keys.joined(separator: ","))]}"#
            #expect(client.request("POST", "/kv/batch", batch)?.status == 200)
            gateway.service.status = ScriptedService.follower(of: "10.0.0.1:8080")
            #expect(client.request("DELETE", "/kv/a2V5")?.status == 307)
        }
        let lines = try file.lines()
        try #require(lines.count == 4)
        #expect(lines[0] == #""method":"PUT","route":"/kv/:key","key":"\#(key)","status":200"#)
        #expect(lines[1].hasPrefix(#""method":"PUT","route":"/kv/:key","key":"a2V5","status":400,"reason":"#))
        let first = keys.prefix(16).joined(separator: ",")
        #expect(lines[2] == #""method":"POST","route":"/kv/batch","operations":20,"keys":[\#(first)],"status":200"#)
        #expect(lines[3].hasPrefix(#""method":"DELETE","route":"/kv/:key","key":"a2V5","status":307,"reason":"#))
        for line in lines { #expect(!line.contains("c2VjcmV0") && !line.contains("secret")) }
    }

    /// They neither end the line nor change how it reads.
    @Test func controlCharactersInMemberNamesAreEscaped() async throws {
        let file = try AuditFile()
        try await GatewayHarness.run(auditLog: file.log) { gateway in
            let name = "%22%5C%C2%85%E2%80%A8%E2%80%AE%E2%81%A6%C3%A4"
            #expect(gateway.client().request("DELETE", "/cluster/members/\(name)")?.status == 200)
        }
        let escaped = #"\"\\\u0085\u2028\u202e\u2066ä"#
        let lines = try file.lines()
        #expect(lines == [#""method":"DELETE","route":"/cluster/members/:id","member":"\#(escaped)","status":200"#])
    }

    /// The node carries out the request even if the client has disconnected.
    @Test func requestIsAuditedEvenIfItsClientDisconnects() async throws {
        let file = try AuditFile()
        try await GatewayHarness.run(auditLog: file.log) { gateway in
            gateway.service.hold()
            var client: TestClient? = gateway.client()
            client?.send("POST /cluster/leader HTTP/1.1\r\nHost: localhost\r\n\r\n")
            try await eventually("the request") { gateway.service.heldCount == 1 }
            client?.resetsOnClose = true
            client = nil
            try await eventually("a line") { try !file.lines().isEmpty }
            gateway.service.release()
        }
        let lines = try file.lines()
        let reason = "the connection ended before the answer"
        #expect(lines == [#""method":"POST","route":"/cluster/leader","reason":"\#(reason)""#])
    }

    @Test func clientCertificatesAndFailedHandshakesAreAudited() async throws {
        let file = try AuditFile()
        let credentials = Rotating(try APICredentials.test(clientAuthority: "authority.pem"))
        try await GatewayHarness.run(credentials: credentials, auditLog: file.log) { gateway in
            let client = try await SecureConnection(port: gateway.port, group: gateway.group, showing: "client")
            try await client.send("POST /cluster/leader HTTP/1.1\r\nHost: localhost\r\n\r\n")
            try await eventually("an answer") { client.recorder.seen.text.hasPrefix("HTTP/1.1 200 OK\r\n") }
            _ = try await SecureConnection(port: gateway.port, group: gateway.group)
            try await eventually("a line about the stranger") { try file.lines().count > 1 }
        }
        let lines = try file.lines()
        try #require(lines.count == 2, "\(lines)")
        let subject = "CN=VikDB tests: client"
        #expect(
            lines[0].replacing(/"fingerprint":"[0-9a-f]{16}",/, with: "")
                == #""certificate":"\#(subject)","method":"POST","route":"/cluster/leader","status":200"#)
        #expect(lines[1].hasPrefix(#""reason":"TLS failed: "#))
    }

    // MARK: The file

    /// A full disk may have cut it off.
    @Test func truncatedLastLineDoesNotCorruptTheNextLine() async throws {
        let directory = TemporaryDirectory()
        defer { extendLifetime(directory) }
        let path = directory.path + "/audit.log"
        try "{\"time\":\"".write(toFile: path, atomically: true, encoding: .utf8)
        let log = try AuditLog(path: path, includesWrites: true, logger: GatewayHarness.silent)
        try await GatewayHarness.run(auditLog: log) { gateway in
            #expect(gateway.client().request("POST", "/cluster/leader")?.status == 200)
        }
        #expect(log.drain(atMost: .seconds(5)))
        let lines = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
        #expect(lines.count == 2)
        #expect(lines.last?.hasPrefix("{\"time\":") == true)
        #expect(lines.last?.hasSuffix("}") == true)
    }

    @Test func reopeningAfterRotationStartsANewFile() async throws {
        let file = try AuditFile()
        try await GatewayHarness.run(auditLog: file.log) { gateway in
            let client = gateway.client()
            func change() { #expect(client.request("POST", "/cluster/leader")?.status == 200) }
            func expect(_ count: Int, at end: String) throws {
                #expect(try file.lines(at: file.path + end).count == count, "\(end)")
            }
            change()
            try expect(1, at: "")
            #expect(rename(file.path, file.path + ".1") == 0)
            change()
            try expect(2, at: ".1")
            file.log.reopen()
            change()
            try expect(1, at: "")
            try expect(2, at: ".1")
            var status = stat()
            #expect(stat(file.path, &status) == 0)
            #expect(status.st_mode & 0o777 == 0o600)
            // It keeps writing to the old file if it has no alternative.
            #expect(rename(file.path, file.path + ".2") == 0)
            #expect(mkdir(file.path, 0o700) == 0)
            file.log.reopen()
            change()
            try expect(2, at: ".2")
        }
    }

    @Test func blockedAuditFileDropsLinesInsteadOfDelayingRequests() async throws {
        let directory = TemporaryDirectory()
        defer { extendLifetime(directory) }
        let path = directory.path + "/pipe"
        try #require(mkfifo(path, 0o600) == 0)
        let pipe = open(path, O_RDWR | O_NONBLOCK | O_CLOEXEC)
        defer { close(pipe) }
        var byte = UInt8(ascii: "\n")
        while write(pipe, &byte, 1) == 1 {}
        var limits = LineWriter.Limits()
        limits.lines = 4
        let log = try AuditLog(path: path, includesWrites: true, limits: limits, logger: GatewayHarness.silent)
        try await GatewayHarness.run(auditLog: log) { gateway in
            let client = gateway.client()
            for _ in 0..<20 { #expect(client.request("DELETE", "/kv/a2V5")?.status == 200) }
            let metrics = try #require(client.request("GET", "/metrics")).text
            #expect(metrics.contains("\nvikdb_audit_lines_dropped_total 16\n"))

            var text = ""
            var chunk = [UInt8](repeating: 0, count: 4_096)
            try await eventually("a line about those that were dropped") {
                let count = read(pipe, &chunk, chunk.count)
                if count > 0 { text += String(decoding: chunk[..<count], as: UTF8.self) }
                return text.hasSuffix("\"dropped\":16}\n")
            }
            #expect(text.split(separator: "\n").count == 5)
        }
    }

    @Test func aFullDiskIsLoggedOnceAndCounted() async throws {
        let recorder = LogRecorder(level: .error)
        let log = try AuditLog(path: "/dev/full", includesWrites: false, logger: recorder.logger)
        try await GatewayHarness.run(auditLog: log) { gateway in
            let client = gateway.client()
            for _ in 0..<3 { #expect(client.request("POST", "/cluster/leader")?.status == 200) }
            #expect(log.drain(atMost: .seconds(10)))
            let metrics = try #require(client.request("GET", "/metrics")).text
            #expect(metrics.contains("\nvikdb_audit_lines_dropped_total 3\n"))
            #expect(recorder.warnings == ["the audit log cannot be written: its lines are dropped"])
        }
    }

    @Test func unusableAuditLogPathsAreRejected() throws {
        try withTemporaryDirectory { directory in
            #expect(symlink("/dev/null", directory + "/link") == 0)
            #expect(mkfifo(directory + "/unread", 0o600) == 0)
            for (path, why) in [
                ("", "directory"), ("/none/audit.log", "No such file"), ("/link", "symbolic link"),
                ("/unread", "No such"),
            ] {
                do throws(AuditLog.Failure) {
                    _ = try AuditLog(path: directory + path, includesWrites: false, logger: GatewayHarness.silent)
                    Issue.record("\(path) was opened")
                } catch {
                    #expect(error.description.contains(why))
                }
            }
        }
    }
}
