import Foundation
import Logging
import Synchronization
import Testing
import VikDB
import VikGateway
import VikNetwork
import VikTestSupport
import VikWire

/// A standalone node with an admin token, an audit log and a root token.
struct TokenNode {
    static let root = "root.0123456789abcdefghijklmnopqrstuvwxyz"

    let node: WatchedNode
    let admin: String
    let directory: String
    let rootToken: Rotating<Token?>
    private let recorder: LineRecorder

    static func run(
        mode: String = "enforce", limits: GatewayLimits = GatewayLimits(),
        configure: (inout NodeSettings) -> Void = { _ in }, _ body: (TokenNode) throws -> Void
    ) throws {
        let recorder = LineRecorder()
        let rootToken = Rotating<Token?>(try TokenFile.rootToken(Array(root.utf8)))
        var directory = ""
        try withNode(limits: limits, logger: Logger(label: "node") { _ in recorder }) { settings in
            directory = String(settings.logDirectory.dropLast("/wal".count))
            settings.auditLog = directory + "/audit"
            settings.auditsWrites = true
            settings.rootToken = rootToken
            configure(&settings)
        } _: { node in
            let created = node.client().request(
                "POST", "/auth/tokens", #"{"name":"admin","allow":["admin"]}"#,
                headers: ["Authorization: Bearer " + root])
            let admin = try #require(created?.json["token"] as? String)
            let tokens = TokenNode(
                node: node, admin: admin, directory: directory, rootToken: rootToken, recorder: recorder)
            try tokens.setMode(mode)
            try body(tokens)
        }
    }

    var log: [String] { recorder.lines.withLock { $0.map { $0.text + $0.metadata } } }

    /// The audit log, once it has all requests so far.
    func audit() throws -> [String] {
        let mark = "mark\(UInt32.random(in: 0 ... .max))"
        _ = try send("DELETE", "/auth/tokens/" + mark, as: admin)
        return try poll(for: "the audit log") {
            let text = (try? String(contentsOfFile: directory + "/audit", encoding: .utf8)) ?? ""
            return text.contains(mark) ? text.split(separator: "\n").map(String.init) : nil
        }
    }

    @discardableResult
    func send(
        _ method: String, _ target: String, _ body: String? = nil, as token: String?, headers: [String] = []
    ) throws -> HTTPAnswer {
        let headers = headers + (token.map { ["Authorization: Bearer " + $0] } ?? [])
        return try #require(node.client().request(method, target, body, headers: headers))
    }

    func status(_ method: String, _ target: String, _ body: String? = nil, as token: String?) throws -> Int {
        try send(method, target, body, as: token).status
    }

    func create(_ name: String, _ rights: String...) throws -> String {
        let answer = try send("POST", "/auth/tokens", #"{"name":"\#(name)","allow":\#(rights)}"#, as: admin)
        return try #require(answer.json["token"] as? String, "\(answer.text)")
    }

    func setMode(_ mode: String) throws {
        try #require(try status("PUT", "/auth/mode", #"{"mode":"\#(mode)"}"#, as: admin) == 200)
    }

    func grant(as token: String?) throws -> Int {
        try #require(try send("POST", "/lease", #"{"ttl":600}"#, as: token).json["id"] as? Int)
    }

    func metric(_ name: String) throws -> Int? {
        let lines = try send("GET", "/metrics", as: admin).text.split(separator: "\n")
        return lines.first { $0.hasPrefix(name + " ") }.flatMap { Int($0.dropFirst(name.count + 1)) }
    }
}
