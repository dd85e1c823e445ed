import Foundation
import Glibc
import Logging
import NIOCore
import Testing
import VikDB
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Complete in-process nodes, as `vikbench` starts them.
@Suite(.ownThreads) struct NodeTests {
    /// A write's network traffic is counted when it completes, not at the next tick, because a measurement ends with
    /// the last response.
    @Test(.needsReleaseBuild) func networkBytesAreCountedByTheTimeAWriteCompletes() throws {
        let counts = try Self.bytesOnTheWire(writes: 8, valueBytes: 64 << 10)
        #expect(counts.count == 8)
        for count in counts { #expect(count >= 64 << 10, "\(counts)") }
    }

    /// The connection limit also covers `-admin-addr`: an operator there evicts an idle client.
    @Test func apiAndAdminListenersShareOneConnectionLimit() throws {
        var answers: [[String?]] = []
        try withTemporaryDirectory { directory in
            let adminPort = Ports.take()
            var settings = NodeSettings(logDirectory: directory + "/wal", tableDirectory: directory + "/tables")
            settings.apiListen = try HostPort.parse("127.0.0.1:0", forListening: true)
            settings.adminListen = try HostPort(host: "127.0.0.1", port: adminPort)
            settings.gateway.maxConnections = 2
            let node = try Node.start(settings, logger: Logger(label: "node") { _ in SwiftLogNoOpLogHandler() })
            defer { node.stop() }
            let apiPort = try #require(node.api.port)
            var clients: [TestClient] = []
            for port in [apiPort, apiPort, adminPort] {
                let client = TestClient(port: port)
                clients.append(client)
                let answer = client.request("GET", "/livez")
                answers.append([answer.map { "\($0.status)" }, answer?.headers["connection"]])
            }
            try Self.wait("the end of the first one") { clients[0].isClosedByServer }
        }
        #expect(answers == [["200", nil], ["200", nil], ["200", nil]])
    }

    @Test func stoppedNodesCloseTheirFiles() throws {
        try withTemporaryDirectory { directory in
            func openFiles() throws -> [String] {
                try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd")
                    .compactMap { try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/fd/" + $0) }
                    .filter { $0.contains(URL(filePath: directory).lastPathComponent) }
            }
            let nodes = try Self.startCluster(in: directory)
            defer { extendLifetime(nodes) }
            _ = try Self.bytesOfOneWrite(valueBytes: 1, in: nodes)
            #expect(try openFiles() != [])
            // After a stall, a node may give up on a thread. It then keeps its files.
            let unfinished = nodes.flatMap { $0.stop() }
            try poll(for: "closed files") { try openFiles().isEmpty || !unfinished.isEmpty ? () : nil }
        }
    }

    /// - Returns: what the leader had sent for each write by the time it completed.
    private static func bytesOnTheWire(writes: Int, valueBytes: Int) throws -> [UInt64] {
        var counts: [UInt64] = []
        try withTemporaryDirectory { directory in
            let nodes = try startCluster(in: directory)
            defer { for node in nodes { node.stop() } }
            // The first one may wait until the follower's log is known.
            _ = try bytesOfOneWrite(valueBytes: valueBytes, in: nodes)
            for _ in 0..<writes { counts.append(try bytesOfOneWrite(valueBytes: valueBytes, in: nodes)) }
        }
        return counts
    }

    /// Repeats a write that an election interrupts, because a leader steps down if its follower stalls.
    private static func bytesOfOneWrite(valueBytes: Int, in nodes: [Node]) throws -> UInt64 {
        let command = Command.put(key: [1], value: [UInt8](repeating: 7, count: valueBytes))
        return try poll(everyMilliseconds: 1, for: "a write at a leader") { () throws -> UInt64? in
            guard let leader = nodes.first(where: { $0.status.role == .leader }) else { return nil }
            let replies = ReplyRecorder()
            let before = leader.wireBytes
            leader.write(Proposal(.command, command), for: replies.sink.caller(1))
            let outcome: AnyOutcome = try poll(everyMilliseconds: 1, for: "an answer") { replies.outcomes[1] }
            switch outcome {
            case .written: return leader.wireBytes - before
            case .unknown(.leadershipLost), .notApplied(.notLeader), .notApplied(.noQuorum): return nil
            default: throw NodeTestError(description: "the write ended as \(outcome)")
            }
        }
    }

    /// Two nodes whose clocks tick far more slowly than writes complete.
    private static func startCluster(in directory: String) throws -> [Node] {
        // An unused loopback address.
        let network = "127.\(Int.random(in: 1...254)).\(Int.random(in: 1...254))"
        let port = Ports.take()
        let cluster = try (1...2).map { try HostPort(host: "\(network).\($0)", port: port) }
        var nodes: [Node] = []
        do {
            for (place, address) in cluster.enumerated() {
                let root = "\(directory)/node\(place + 1)"
                var settings = NodeSettings(logDirectory: root + "/wal", tableDirectory: root + "/tables")
                settings.replication = NodeSettings.Replication(
                    nodeName: "node\(place + 1)", cluster: cluster, ownAddress: address)
                settings.tickLength = .milliseconds(300)
                settings.node.raft.electionTimeouts = 5...10
                settings.node.raft.heartbeatInterval = 1
                nodes.append(
                    try Node.start(settings, logger: Logger(label: "node") { _ in SwiftLogNoOpLogHandler() }))
            }
        } catch {
            for node in nodes { node.stop() }
            throw error
        }
        return nodes
    }

    private static func wait(_ what: String, until condition: () -> Bool) throws {
        try poll(everyMilliseconds: 1, for: what) { condition() ? () : nil }
    }
}

private struct NodeTestError: Error, CustomStringConvertible {
    let description: String
}
