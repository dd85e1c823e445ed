import Logging
import NIOCore
import Synchronization
import Testing
import VikDB
import VikNetworkTestSupport
import VikTestSupport
import VikTransport
import VikTransportTestSupport
import VikWire

/// A node that waits until its cluster knows it.
@Suite(.ownThreads) struct JoiningTests {
    private static func options() -> TransportOptions {
        var options = TransportOptions(seed: 1)
        options.minRetryDelay = .milliseconds(5)
        options.maxRetryDelay = .milliseconds(20)
        // No attempt times out while a test runs.
        options.handshakeTimeout = .minutes(10)
        return options
    }

    private static func join(_ members: [HostPort], advertised: HostPort? = nil) -> JoinQuestion {
        JoinQuestion("node4", members: members, port: 7_000, advertised: advertised)
    }

    @Test func joiningNodeRetriesEveryMemberUntilOneKnowsIt() async throws {
        let gone = try HostPort(host: "127.0.0.1", port: Ports.take())
        let ignorant = TransportNode(2)
        let knowing = TransportNode(3)
        try await TransportNode.running([ignorant, knowing]) {
            for node in [ignorant, knowing] { try await node.start() }
            let members = try [gone, ignorant.address, knowing.address]
            let log = LogRecorder(level: .notice)
            let joined = Mutex<[JoinedMember]>([])
            let joining = Joining(
                Self.join(members), JoiningNode.request, options: Self.options(), logger: log.logger
            ) { member in
                joined.withLock { $0.append(member) }
            }
            try await eventually("several rounds") {
                ignorant.seen.withLock { $0.joinRequests.count >= 3 }
                    && knowing.seen.withLock { $0.joinRequests.count >= 3 }
            }
            try await eventually("both warnings") { log.warnings.count >= 2 }
            #expect(joined.withLock { $0.isEmpty })
            knowing.joinReply.withLock { $0 = JoiningNode.reply }
            try await eventually("the answer") { joined.withLock { $0.count == 1 } }
            guard case .member(let id, let configuration) = JoiningNode.reply else { return }
            #expect(joined.withLock { $0 } == [JoinedMember(id: id, configuration: configuration)])
            // One request may still be on its way. A node that kept asking would send ten or more during this pause.
            let asked = ignorant.seen.withLock { $0.joinRequests.count }
            try await Task.sleep(for: .milliseconds(200))
            let askedLater = ignorant.seen.withLock { $0.joinRequests.count }
            #expect(askedLater <= asked + 1, "it asks no more")
            joining.stop()

            #expect(log.warnings.count == 2, "\(log.warnings)")
            #expect(log.warnings.contains { $0.contains("Connection refused") })
            #expect(log.warnings.contains { $0.hasSuffix("vikdb add node4 127.0.0.1:7000") })
        }
    }

    /// Its place is taken. It neither starts nor exits, so that a service manager does not keep restarting it.
    @Test func replacedMachineWaitsUntilItsAddressIsListedAgain() async throws {
        let node = TransportNode(1)
        try await TransportNode.running([node]) {
            try await node.start()
            let member = Member(
                id: MemberID(rawValue: 7), store: StoreID(high: 1, low: 1), address: "192.0.2.1:9004", nodeName: "node4"
            )
            node.joinReply.withLock {
                $0 = .member(
                    member.id, Configuration(clusterID: ClusterID(high: 1, low: 1), members: [member]))
            }
            var join = Self.join([try node.address])
            join.keepsAddress = true
            let log = LogRecorder(level: .notice)
            let joined = Mutex<[JoinedMember]>([])
            let joining = Joining(join, JoiningNode.request, options: Self.options(), logger: log.logger) {
                member in joined.withLock { $0.append(member) }
            }
            try await eventually("several rounds") { node.seen.withLock { $0.joinRequests.count >= 3 } }
            #expect(joined.withLock { $0.isEmpty })
            #expect(log.warnings.count == 1 && log.warnings[0].contains("another machine"), "\(log.warnings)")

            // The cluster lists it at this address again.
            node.joinReply.withLock { $0 = JoiningNode.reply }
            try await eventually("the answer") { joined.withLock { $0.count == 1 } }
            joining.stop()
        }
    }

    /// A member replies only if it has a majority, which then does without this node.
    @Test(.tags(.realTime)) func questionNeverTimesOutOnceAMemberHasReplied() async throws {
        let node = TransportNode(1)
        try await TransportNode.running([node]) {
            try await node.start()
            var join = Self.join([try node.address])
            join.timeout = .seconds(1)
            let outcome = Shared<String?>(nil)
            let log = LogRecorder()
            let joining = Joining(join, JoiningNode.request, options: Self.options(), logger: log.logger) { _ in
                outcome.change { $0 = "joined" }
            } whenTimedOut: {
                outcome.change { $0 = "timed out" }
            }
            try await Task.sleep(for: .milliseconds(1_200))
            node.joinReply.withLock { $0 = JoiningNode.reply }
            try await eventually("an outcome") { outcome.value != nil }
            joining.stop()
            #expect(outcome.value == "joined")
        }
    }

    @Test func suggestedAddCommandIsQuotedForTheShell() async throws {
        let node = TransportNode(1)
        try await TransportNode.running([node]) {
            try await node.start()
            let log = LogRecorder(level: .notice)
            let joining = Joining(
                Self.join([try node.address], advertised: try HostPort.parse("[fd00::9]:8081")),
                JoinRequest(store: StoreID(high: 1, low: 1), nodeName: #"it's "4"\"#), options: Self.options(),
                logger: log.logger
            ) { _ in }
            try await eventually("the line") { !log.warnings.isEmpty }
            #expect(log.warnings[0].hasSuffix(#"vikdb add 'it'\''s "4"\' '[fd00::9]:8081'"#))
            joining.stop()
            #expect(log.warnings.count == 1)
        }
    }

    /// Even in the middle of an attempt.
    @Test func stopInterruptsAJoinAttempt() async throws {
        let isDialled = Shared(false)
        let silent = try await RawPeer.listen { _ in isDialled.change { $0 = true } }
        let address = try HostPort(host: "127.0.0.1", port: silent.localAddress!.port!)
        let joining = Joining(
            Self.join([address]), JoiningNode.request, options: Self.options(), logger: LogRecorder().logger
        ) { _ in }
        try await eventually("the attempt") { isDialled.value }
        let start = NIODeadline.now()
        joining.stop()
        // The attempt would time out after ten minutes.
        #expect(NIODeadline.now() - start < .minutes(1))
        try await silent.close()
    }

    /// A hung lookup delays neither the other lookups nor shutdown.
    @Test func hungDNSLookupDelaysNeitherJoiningNorShutdown() async throws {
        let hosts = StubHosts(["hung.test": .hangs, "three.test": .addresses(["127.0.0.1"])])
        defer { hosts.release() }
        let node = TransportNode(3)
        try await TransportNode.running([node]) {
            try await node.start()
            node.joinReply.withLock { $0 = JoiningNode.reply }
            var options = Self.options()
            options.lookUp = hosts.lookUp
            // Waiting for the hung lookup would exceed this test's timeout.
            options.lookUpTimeout = .minutes(10)
            let hung = try HostPort(host: "hung.test", port: 1)
            for (round, name) in ["127.0.0.1", "three.test"].enumerated() {
                let joined = Mutex(0)
                let joining = Joining(
                    Self.join([hung, try HostPort(host: name, port: node.port)]), JoiningNode.request,
                    options: options, logger: LogRecorder().logger
                ) { _ in
                    joined.withLock { $0 += 1 }
                }
                try await eventually("the answer of \(name)") { joined.withLock { $0 } == 1 }
                // The lookup has a thread of its own, which may start after the answer has come.
                try await eventually("the hung lookup") { hosts.lookUps(of: "hung.test") > round }
                let start = NIODeadline.now()
                joining.stop()
                #expect(NIODeadline.now() - start < .minutes(1))
            }
            #expect(hosts.lookUps(of: "hung.test") == 2)
        }
    }
}
