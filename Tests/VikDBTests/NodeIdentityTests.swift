import Dispatch
import Logging
import Testing
import VikDB
import VikNode
import VikTestSupport
import VikWire

/// How a node determines its identity at startup: from stored state, then the cluster's reply, then the flags.
@Suite struct NodeIdentityTests {
    private static let addresses = ["10.0.0.1:8081", "10.0.0.2:8081", "10.0.0.3:8081"]
    private static let cluster = addresses.map { try! HostPort.parse($0) }
    private static let clusterID = ClusterID(high: 9, low: 9)

    private static func store(_ number: UInt64) -> StoreID { StoreID(high: 5, low: number) }

    private static func founder(_ place: Int, store: StoreID? = nil, nodeName: String? = nil) -> Member {
        Member(
            id: .founder(address: addresses[place]), store: store ?? Self.store(UInt64(place)),
            address: addresses[place], nodeName: nodeName ?? "node\(place)")
    }

    private static let stored = Configuration(clusterID: clusterID, members: (0..<3).map { founder($0) })
    private static let joiner = Member(
        id: MemberID(rawValue: 77), store: .zero, role: .learner, address: "10.0.0.9:7000", nodeName: "node9")

    private static func bootstrap(
        _ nodeName: String, _ cluster: [HostPort] = cluster, port: Int = 8081
    ) -> NodeSettings.Replication {
        NodeSettings.Replication(
            nodeName: nodeName, start: .bootstrap(NodeSettings.Founders(cluster: cluster, port: port)))
    }

    private static func joining(_ nodeName: String) -> NodeSettings.Replication {
        NodeSettings.Replication(
            nodeName: nodeName, start: .joining(NodeSettings.Join(members: [cluster[0]], port: 7000)))
    }

    private static func find(
        _ replication: NodeSettings.Replication?, store: StoreID, stored: Configuration?, joined: JoinedMember? = nil,
        log: LogRecorder = LogRecorder(), local: String = "none"
    ) throws(StartError) -> OwnMember {
        var planner = StartPlanner(replication, store: store, stored: stored)
        planner.isLocal = { $0 == local }
        switch try planner.plan(reply: joined) {
        case .ask(let question): throw .flags("it asks \(question.members)")
        case .standalone(let own), .found(let own), .resume(let own):
            own.logWarnings(to: log.logger)
            return own
        }
    }

    private static func rejection(
        _ replication: NodeSettings.Replication?, store: StoreID, stored: Configuration?, joined: JoinedMember? = nil,
        local: String = "none"
    ) -> String {
        do throws(StartError) {
            let own = try find(replication, store: store, stored: stored, joined: joined, local: local)
            return "it is \(own.id)"
        } catch {
            return "\(error)"
        }
    }

    private static func peers(_ own: OwnMember) -> Set<String> {
        Set(own.peers.map { "\($0.member) at \($0.address)" })
    }

    private static func peers(_ members: [Member]) -> Set<String> {
        Set(members.map { "\($0.id) at \($0.address)" })
    }

    // MARK: Found

    @Test func storedMemberIsFoundByItsStoreID() throws {
        let log = LogRecorder()
        // -cluster and -replication-port no longer apply, and no local address is looked up.
        let own = try Self.find(
            Self.bootstrap("node1", [try HostPort.parse("192.0.2.1:1")], port: 2), store: Self.store(1),
            stored: Self.stored, log: log)
        #expect(own.id == .founder(address: Self.addresses[1]) && own.address == Self.cluster[1])
        #expect(Self.peers(own) == Self.peers([Self.founder(0), Self.founder(2)]))
        #expect(own.founders.isEmpty)
        #expect(log.warnings.count == 1 && log.warnings[0].contains("-cluster differs"))
    }

    @Test func flagsThatMatchTheStoredClusterLogNoWarning() throws {
        let log = LogRecorder()
        _ = try Self.find(
            Self.bootstrap("node1", Self.cluster.reversed()), store: Self.store(1), stored: Self.stored, log: log)
        _ = try Self.find(Self.joining("node1"), store: Self.store(1), stored: Self.stored, log: log)
        #expect(log.warnings.isEmpty)
    }

    /// Its disk was lost, and the entry that records the new one has not arrived yet.
    @Test func nodeWithAReplacedStoreIsIdentifiedByItsName() throws {
        let own = try Self.find(Self.bootstrap("node1"), store: Self.store(8), stored: Self.stored)
        #expect(own.id == .founder(address: Self.addresses[1]))
        #expect(
            try Self.find(Self.joining("node2"), store: Self.store(8), stored: Self.stored).address == Self.cluster[2])
    }

    /// A founder that nobody waited for: neither its store nor its name is known.
    @Test func storedMemberWithoutStoreOrNameIsFoundByItsAddress() throws {
        let stored = Configuration(
            clusterID: Self.clusterID,
            members: [Self.founder(0), Self.founder(1), Self.founder(2, store: .zero, nodeName: "")])
        let own = try Self.find(Self.bootstrap("node2"), store: Self.store(2), stored: stored, local: "10.0.0.3")
        #expect(own.id == .founder(address: Self.addresses[2]) && own.founders.isEmpty && own.peers.count == 2)
    }

    /// Clusters bootstrapped by an older build keep ids that are no longer assigned to founders.
    @Test func storedFounderKeepsItsID() throws {
        let low = MemberID(rawValue: 0xa79f_14d4_3383)
        let cluster = Self.cluster.prefix(2) + [try HostPort.parse("10.0.38.158:8081")]
        let stored = Configuration(
            clusterID: Self.clusterID,
            members: [
                Self.founder(0), Self.founder(1),
                Member(id: low, store: .zero, address: cluster[2].description, nodeName: ""),
            ])
        let own = try Self.find(
            Self.bootstrap("node2", Array(cluster)), store: Self.store(2), stored: stored, local: "10.0.38.158")
        #expect(own.id == low)
        let other = try Self.find(Self.bootstrap("node1", Array(cluster)), store: Self.store(1), stored: stored)
        #expect(other.peers.contains { $0.member == low })
    }

    @Test func joiningNodeTakesItsIdentityFromTheJoinReply() throws {
        let answer = JoinedMember(id: Self.joiner.id, configuration: Self.stored.adding(Self.joiner))
        let own = try Self.find(Self.joining("node9"), store: Self.store(9), stored: nil, joined: answer)
        #expect(own.id == Self.joiner.id && own.address?.description == Self.joiner.address)
        #expect(Self.peers(own) == Self.peers(Self.stored.members) && own.founders.isEmpty)
        // It stopped before its log recorded the change, so the reply is newer than the stored state.
        let again = try Self.find(Self.joining("node9"), store: Self.store(9), stored: Self.stored, joined: answer)
        #expect(again.id == own.id && Self.peers(again) == Self.peers(own))
        // Once it is stored, the node does not ask.
        let later = try Self.find(Self.joining("node9"), store: Self.store(9), stored: answer.configuration)
        #expect(later.id == own.id && later.address == own.address)
    }

    @Test func newFounderIsFoundByItsAddress() throws {
        let own = try Self.find(Self.bootstrap("x"), store: Self.store(2), stored: nil, local: "10.0.0.3")
        #expect(own.id == .founder(address: Self.addresses[2]) && own.address == Self.cluster[2])
        #expect(own.founders == Self.addresses)
        #expect(Self.peers(own) == Self.peers([Self.founder(0), Self.founder(1)]))
    }

    @Test func standaloneNodeHasAStableIDAndNoAddressOrPeers() throws {
        let fresh = try Self.find(nil, store: Self.store(0), stored: nil)
        #expect(fresh.address == nil && fresh.peers.isEmpty)
        let alone = Member(id: fresh.id, store: Self.store(0), address: "", nodeName: "single-node")
        let stored = Configuration(clusterID: Self.clusterID, members: [alone])
        let own = try Self.find(nil, store: Self.store(0), stored: stored)
        #expect(own.id == fresh.id && own.address == nil && own.peers.isEmpty)
    }

    /// A standalone node may become the first member of a cluster, and go back to standalone.
    @Test func standaloneDataConvertsOnlyToAndFromAOneMemberCluster() throws {
        let alone = Member(id: .founder(address: ""), store: Self.store(0), address: "", nodeName: "single-node")
        let stored = Configuration(clusterID: Self.clusterID, members: [alone])
        let first = Self.bootstrap("node0", [Self.cluster[1]])
        let own = try Self.find(first, store: Self.store(0), stored: stored, local: "10.0.0.2")
        #expect(own.id == alone.id && own.address == Self.cluster[1] && own.peers.isEmpty && own.founders.isEmpty)
        let rejection = Self.rejection(Self.joining("node0"), store: Self.store(0), stored: stored)
        #expect(rejection.contains("standalone node's data, so it cannot join a cluster"), "\(rejection)")
        // The others would be empty, and would never hear of its data.
        let several = Self.rejection(Self.bootstrap("node0"), store: Self.store(0), stored: stored)
        #expect(several.contains("start it with only its own address, then add"), "\(several)")

        let last = Configuration(clusterID: Self.clusterID, members: [Self.founder(0)])
        let again = try Self.find(nil, store: Self.founder(0).store, stored: last)
        #expect(again.id == Self.founder(0).id && again.address == nil && again.founders.isEmpty)
        let member = Self.rejection(nil, store: Self.founder(0).store, stored: Self.stored)
        #expect(member.contains("not a standalone node"), "\(member)")
    }

    @Test func addressChangesApplyToThisNodeAndItsPeers() throws {
        let moves = try zip(Self.cluster, ["10.1.0.1:7", "10.1.0.2:7", "10.1.0.3:7"]).map { old, new in
            (old: old, new: try HostPort.parse(new))
        }
        var replication = Self.bootstrap("node0")
        replication.addressChanges = AddressChanges(moves)
        let own = try Self.find(replication, store: Self.founder(0).store, stored: Self.stored)
        #expect(own.address == moves[0].new && Set(own.peers.map(\.address)) == [moves[1].new, moves[2].new])
    }

    // MARK: Rejected

    @Test func nameThatDiffersFromTheStoredOneIsRejected() {
        for replication in [Self.bootstrap("other"), Self.joining("other"), Self.bootstrap("node2")] {
            let rejection = Self.rejection(replication, store: Self.store(1), stored: Self.stored)
            #expect(
                rejection.contains("node1") && rejection.contains("-node-id \(replication.nodeName)"), "\(rejection)")
        }
    }

    @Test func nameOfAnotherMemberIsRejected() {
        let stored = Configuration(
            clusterID: Self.clusterID, members: [Self.founder(0), Self.founder(1, nodeName: "")])
        let rejection = Self.rejection(Self.bootstrap("node0"), store: Self.store(1), stored: stored)
        #expect(rejection == "-node-id node0 is taken by the member at \(Self.addresses[0])")
    }

    @Test func nodeThatMatchesNoStoredMemberIsRejected() throws {
        // The founder without a name might have been this node.
        let stored = Configuration(
            clusterID: Self.clusterID,
            members: [Self.founder(0), Self.founder(1), Self.founder(2, store: .zero, nodeName: "")])
        let rejection = Self.rejection(
            Self.bootstrap("node9", [try HostPort.parse("10.0.0.9:8081")]), store: Self.store(9), stored: stored,
            local: "10.0.0.9")
        #expect(rejection.contains("it was removed") && rejection.contains("start it with -join"), "\(rejection)")
        // The address of a member with a different name.
        let other = Self.rejection(Self.bootstrap("node9"), store: Self.store(9), stored: stored, local: "10.0.0.2")
        #expect(other.contains("belong to the member node1"), "\(other)")
    }

    @Test func clusterMemberCannotStartStandalone() {
        for store in [Self.store(1), Self.store(8)] {
            let rejection = Self.rejection(nil, store: store, stored: Self.stored)
            #expect(rejection.hasPrefix("these directories belong to"), "\(rejection)")
        }
    }

    @Test func joinReplyFromAnotherClusterIsRejected() {
        let other = Configuration(clusterID: ClusterID(high: 1, low: 1), members: [Self.founder(0), Self.joiner])
        let rejection = Self.rejection(
            Self.joining("node9"), store: Self.store(9), stored: Self.stored,
            joined: JoinedMember(id: Self.joiner.id, configuration: other))
        #expect(rejection.contains("a different cluster"), "\(rejection)")
    }

    // MARK: Finding this node's address in -cluster (invariant 12)

    private static func own(
        _ cluster: [String], port: Int = 8081, advertised: String? = nil, _ check: @escaping OwnAddress.HostLookup
    ) throws(StartError) -> String {
        // Each name is checked on its own thread, and one that starts late must not count as unresolvable.
        var timeouts = OwnAddress.ResolverTimeouts()
        timeouts.withoutMatch = .seconds(60)
        timeouts.withMatch = .seconds(60)
        return try OwnAddress.find(
            in: cluster.map { try! HostPort.parse($0) }, port: port,
            advertised: advertised.map { try! HostPort.parse($0) },
            isLocal: check, timeouts: timeouts
        ).description
    }

    @Test func ownAddressMustMatchExactlyOneClusterEntry() throws {
        #expect(try Self.own(["a:8081", "b:8081", "c:8082"]) { $0 == "b" } == "b:8081")
        #expect(try Self.own(["a:8081", "b:8082"], port: 8082) { _ in true } == "b:8082")
        // A host that does not resolve is considered only if no other matches.
        #expect(try Self.own(["a:8081", "b:8081"]) { $0 == "a" ? nil : true } == "b:8081")
        #expect(try Self.own(["a:8081", "b:8081"]) { $0 == "a" ? nil : false } == "a:8081")
        #expect(try Self.own(["a:8081", "b:8081"], advertised: "a:8081") { _ in true } == "a:8081")
        #expect(throws: StartError.self) { try Self.own(["a:8081", "b:8081"]) { _ in true } }
        #expect(throws: StartError.self) { try Self.own(["a:8081", "b:8081"]) { _ in false } }
        #expect(throws: StartError.self) { try Self.own(["a:8081"], port: 1) { _ in true } }
        #expect(throws: StartError.self) { try Self.own(["a:8081"], advertised: "z:8081") { _ in true } }
    }

    // MARK: Slow lookups

    private static func patientlyOwn(
        _ cluster: [String], withoutMatch: DispatchTimeInterval = .seconds(60),
        withMatch: DispatchTimeInterval = .milliseconds(50), _ check: @escaping OwnAddress.HostLookup
    ) throws(StartError) -> String {
        var timeouts = OwnAddress.ResolverTimeouts()
        timeouts.withoutMatch = withoutMatch
        timeouts.withMatch = withMatch
        return try OwnAddress.find(
            in: cluster.map { try! HostPort.parse($0) }, port: 8081, advertised: nil, isLocal: check,
            timeouts: timeouts
        ).description
    }

    @Test func hungLookupsOfOtherHostsDoNotDelayStartup() throws {
        let end = DispatchSemaphore(value: 0)
        defer { for _ in 0..<4 { end.signal() } }
        let cluster = ["hung:8081", "10.0.0.1:8081", "own:8081", "other:8082"]
        for local in ["own", "10.0.0.1"] {
            let found = try Self.patientlyOwn(cluster) { host in
                if host == "hung" { end.wait() }
                // The port shows that it belongs to another node.
                if host == "other" { preconditionFailure("it is no candidate") }
                return host == local
            }
            #expect(found == local + ":8081")
        }
        // A name whose lookup hangs is treated like one that does not resolve.
        #expect(
            try Self.patientlyOwn(["hung:8081", "10.0.0.1:8081"], withoutMatch: .milliseconds(50)) { host in
                if host == "hung" { end.wait() }
                return false
            } == "hung:8081")
    }

    @Test func startupWaitsForASlowLookupOfItsOwnHost() throws {
        let turn = DispatchSemaphore(value: 0)
        let found = try Self.patientlyOwn(["slow:8081", "other:8081"]) { host in
            if host == "other" {
                turn.signal()
                return nil
            }
            turn.wait()
            return true
        }
        #expect(found == "slow:8081")
    }

    /// If lookups work, a mistake in the flags is still detected.
    @Test func twoNamesOfThisMachineAreAmbiguous() {
        #expect(throws: StartError.self) {
            try Self.patientlyOwn(["a:8081", "127.0.0.1:8081"], withMatch: .seconds(60)) { _ in true }
        }
    }
}
