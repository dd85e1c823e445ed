import Testing
import VikNode
import VikService
import VikTestSupport
import VikWire

/// Who may bootstrap a cluster (invariant 9), and under which names.
@Suite struct BootstrapTests {
    private static let addresses = ["a:1", "b:1", "c:1"]
    private static let clusterID = ClusterID(high: 1, low: 2)

    private static func member(_ place: Int, nodeName: String? = nil) -> Member {
        Member(
            id: .founder(address: addresses[place]), store: StoreID(high: 1, low: UInt64(place)),
            address: addresses[place], nodeName: nodeName ?? "node\(place)")
    }

    private static func bootstrap(optional: Set<Int> = []) -> Bootstrap {
        Bootstrap(
            founders: addresses.indices.map {
                Bootstrap.Founder(
                    id: .founder(address: addresses[$0]), address: addresses[$0], isOptional: optional.contains($0))
            }, own: member(0))
    }

    private static func hello(
        _ place: Int, nodeName: String? = nil, _ state: StoreState = .empty, recorded: StoreID = .zero
    ) -> Hello {
        let member = member(place, nodeName: nodeName)
        let sender = Hello.Sender(
            member: member.id, store: member.store, nodeName: member.nodeName, address: member.address,
            apiAddress: "a:2")
        return Hello(
            channel: .control, from: sender, to: .founder(address: addresses[0]), clusterID: .zero, state: state,
            recordedStore: recorded)
    }

    private static func configuration(_ bootstrap: Bootstrap) -> Configuration? {
        bootstrap.configuration(clusterID: clusterID, hasSeenTerm: false)
    }

    @Test func clusterBootstrapsOnceEveryFounderHasConnected() {
        var bootstrap = Self.bootstrap()
        #expect(Self.configuration(bootstrap) == nil && bootstrap.missing == ["b:1", "c:1"])
        bootstrap.record(Self.hello(1))
        #expect(Self.configuration(bootstrap) == nil && bootstrap.missing == ["c:1"])
        bootstrap.record(Self.hello(2))
        #expect(bootstrap.doubledName == nil)
        #expect(
            Self.configuration(bootstrap)
                == Configuration(clusterID: Self.clusterID, members: (0..<3).map { Self.member($0) }, level: .newest))
    }

    /// One node was recovered on its own, and the others have empty disks and their original flags. They must not
    /// bootstrap a second cluster, even if told to leave that node out.
    @Test func founderInAnotherClusterPreventsBootstrap() {
        var bootstrap = Self.bootstrap(optional: [2])
        bootstrap.record(Self.hello(1))
        #expect(bootstrap.missing == ["c:1"])
        bootstrap.exclude(Self.hello(2, .entries))
        bootstrap.endListening()
        #expect(bootstrap.missing.isEmpty && Self.configuration(bootstrap) == nil)
        #expect(bootstrap.obstacle(hasSeenTerm: false)?.contains("add it there as node0 at a:1") == true)
        // It has since lost its cluster.
        bootstrap.record(Self.hello(2))
        #expect(Self.configuration(bootstrap) != nil)
    }

    @Test func duplicateNodeNamePreventsBootstrap() {
        for (place, nodeName) in [(2, "node1"), (2, "node0"), (1, "node0")] {
            var bootstrap = Self.bootstrap()
            for other in 1...2 { bootstrap.record(Self.hello(other, nodeName: other == place ? nodeName : nil)) }
            #expect(bootstrap.doubledName == nodeName && bootstrap.missing.isEmpty)
            #expect(Self.configuration(bootstrap) == nil)
            // Its operator has corrected it.
            bootstrap.record(Self.hello(place, nodeName: "another"))
            #expect(bootstrap.doubledName == nil && Self.configuration(bootstrap) != nil)
        }
    }

    /// A founder that was not waited for has no name or store yet. It counts as soon as it presents them.
    @Test func optionalFounderHasNoNameOrStoreUntilItConnects() throws {
        var bootstrap = Self.bootstrap(optional: [1, 2])
        bootstrap.endListening()
        #expect(bootstrap.missing == ["b:1", "c:1"], "one of three founders elects nobody")
        bootstrap.record(Self.hello(1))
        #expect(bootstrap.doubledName == nil && bootstrap.missing.isEmpty)
        let absent = try #require(Self.configuration(bootstrap)?.member(Self.member(2).id))
        #expect(absent.nodeName.isEmpty && absent.store == .zero)
        bootstrap.record(Self.hello(2))
        #expect(Self.configuration(bootstrap)?.member(Self.member(2).id) == Self.member(2))
    }

    /// An election that the others start after this store was seen to be new does not undo that.
    @Test func founderThatVotesAfterItsFirstHelloDoesNotPreventBootstrap() {
        var bootstrap = Self.bootstrap()
        for other in 1...2 { bootstrap.record(Self.hello(other)) }
        bootstrap.record(Self.hello(1, .voted))
        #expect(Self.configuration(bootstrap) != nil && bootstrap.obstacle(hasSeenTerm: false) == nil)
    }

    /// `-bootstrap-without` was left in the flags, and the member that it names has data. That member is reachable,
    /// rejects the new store, or only dials in.
    @Test func optionalFounderWithDataPreventsBootstrap() throws {
        var rejection = Self.hello(2, .entries)
        rejection.isStoreRejected = true
        let ways: [(inout Bootstrap) -> Void] = [
            { $0.record(Self.hello(2, .entries)) }, { [rejection] in $0.record(rejection) },
            { $0.noteCaller(Self.hello(2, .entries)) },
        ]
        for hear in ways {
            var bootstrap = Self.bootstrap(optional: [2])
            bootstrap.record(Self.hello(1))
            bootstrap.endListening()
            #expect(Self.configuration(bootstrap) != nil)
            // Even now, as long as nobody is elected.
            hear(&bootstrap)
            #expect(Self.configuration(bootstrap) == nil)
            #expect(bootstrap.obstacle(hasSeenTerm: false)?.contains("the cluster has data") == true)
        }
    }

    /// A single-node cluster has grown, and its first node starts with an empty disk. The nodes that joined dial it.
    @Test func soleFounderListensForAnExistingClusterFirst() throws {
        func bootstrap() -> Bootstrap {
            Bootstrap(founders: [Bootstrap.Founder(id: Self.member(0).id, address: "a:1")], own: Self.member(0))
        }
        var fresh = bootstrap()
        #expect(Self.configuration(fresh) == nil && fresh.obstacle(hasSeenTerm: false)!.contains("listening"))
        fresh.endListening()
        #expect(Self.configuration(fresh) != nil && fresh.obstacle(hasSeenTerm: false) == nil)

        var lost = bootstrap()
        lost.noteCaller(Self.hello(1, .entries))
        lost.endListening()
        #expect(Self.configuration(lost) == nil)
        let obstacle = try #require(lost.obstacle(hasSeenTerm: false))
        #expect(obstacle.contains("node1 (b:1)") && obstacle.contains("mount it"), "\(obstacle)")
    }

    /// A standalone node has no peers and no port for them to dial.
    @Test func standaloneNodeBootstrapsImmediately() {
        let own = Member(
            id: .founder(address: Member.loneAddress), store: StoreID(high: 1, low: 1), address: Member.loneAddress,
            nodeName: Member.loneName)
        let bootstrap = Bootstrap(founders: [Bootstrap.Founder(id: own.id, address: own.address)], own: own)
        #expect(Self.configuration(bootstrap) != nil)
    }

    /// A founder that was left out arrives before a leader is elected, so its vote counts.
    @Test func lateFounderVotesInTheFirstElection() throws {
        let node = try ShellHarness(members: 2, meetsOthers: false, bootstrapWithout: [2])
        node.tick(400)
        #expect(node.core.role == .follower && node.status.trouble?.contains("waiting for host2:7000") == true)
        node.connect(2)
        node.elect()
        #expect(node.core.isLeader)
    }

    /// Two of three have bootstrapped the cluster, as far as they know, and one of them is gone before the election.
    @Test func lateFounderCompletesTheMajorityAfterAnotherLeaves() throws {
        let node = try ShellHarness(members: 3, meetsOthers: false, bootstrapWithout: [2])
        node.connect(3)
        node.tick(400)
        #expect(node.core.mayVote)
        node.connect(2)
        node.elect()
        #expect(node.core.isLeader)
    }

    /// The same, but the late one has data: there is a cluster, and this store was lost.
    @Test func lateFounderWithDataStopsThisNodeFromVoting() throws {
        let node = try ShellHarness(members: 3, meetsOthers: false, bootstrapWithout: [2])
        node.connect(3)
        node.tick(400)
        #expect(node.core.mayVote)
        node.connect(2, state: .entries, clusterID: ClusterID(high: 1, low: 1))
        #expect(!node.core.mayVote)
        node.tick(100)
        #expect(node.core.term == 0 && node.core.role == .follower)
        #expect(node.status.trouble?.contains("waiting to be recorded") == true)
    }

    /// A condition that may last forever is logged immediately, then at growing intervals, and immediately when it
    /// changes.
    @Test(.needsReleaseBuild) func blockedBootstrapIsLoggedAtGrowingIntervals() throws {
        var options = ShellHarness.impatient
        options.reminderInterval = 1_000
        options.maxReminderInterval = 4_000
        let node = try ShellHarness(members: 3, options: options, meetsOthers: false)
        func saysWithin(_ ticks: Int) -> [String] {
            let before = node.lines.count
            node.tick(ticks)
            return Array(node.lines.dropFirst(before))
        }
        let missing = "notice first start: waiting for "
        let first = saysWithin(1_000)
        #expect(first.count == 1 && first[0].hasPrefix(missing), "\(first)")
        #expect(saysWithin(14_000).count == 4, "after 1,000, 2,000, 4,000 and 4,000 ticks")

        node.connect(2, nodeName: "node1")
        let doubled = "error two members of -cluster have the same -node-id"
        #expect(saysWithin(100) == [doubled])
        #expect(saysWithin(900).isEmpty)
        #expect(saysWithin(6_000) == [doubled, doubled])

        let wiped =
            "warning this store is empty but the cluster has data; it does not vote until the leader has recorded it"
        node.connect(2, state: .entries, clusterID: ClusterID(high: 1, low: 1))
        #expect(saysWithin(100) == [wiped])
        #expect(saysWithin(6_900) == [wiped, wiped])
    }

    /// Until the cluster is bootstrapped, the node always reports a reason.
    @Test func blockedBootstrapNamesWhatItIsWaitingFor() throws {
        var bootstrap = Self.bootstrap()
        func obstacle(hasSeenTerm: Bool = false) -> String? { bootstrap.obstacle(hasSeenTerm: hasSeenTerm) }
        bootstrap.record(Self.hello(1))
        #expect(try #require(obstacle()).contains("waiting for c:1"))
        bootstrap.record(Self.hello(2))
        #expect(obstacle() == nil)
        // It was stopped in the middle of a bootstrap that this store knows nothing about.
        bootstrap = Self.bootstrap()
        bootstrap.record(Self.hello(1))
        bootstrap.record(Self.hello(2, .voted))
        #expect(bootstrap.missing.isEmpty && Self.configuration(bootstrap) == nil)
        let reason = try #require(obstacle())
        #expect(
            reason.contains("node2 (c:1)") && !reason.contains("node1") && reason.contains("-sstable-dir"), "\(reason)")
        // The nodes that took part continue together.
        #expect(obstacle(hasSeenTerm: true) == nil)
        bootstrap.record(Self.hello(1, .entries))
        #expect(
            Self.configuration(bootstrap) == nil
                && obstacle()!.contains("the cluster has data, according to node1 (b:1)"))
        bootstrap.record(Self.hello(1, nodeName: "node0", .entries))
        #expect(obstacle()!.contains("-node-id node0"))
        bootstrap.record(Self.hello(1, .entries, recorded: Self.member(0).store))
        #expect(obstacle() == nil && Self.configuration(bootstrap) != nil)
    }

    /// Regardless of what the members report about themselves.
    @Test func reasonIsReportedExactlyWhenBootstrapIsBlocked() {
        let states: [(StoreState?, StoreID)] =
            StoreState.allCases.flatMap { [($0, StoreID.zero), ($0, Self.member(0).store)] } + [(nil, .zero)]
        for first in states {
            for second in states {
                for optional in [[], [2]] as [Set<Int>] {
                    var bootstrap = Self.bootstrap(optional: optional)
                    for (place, (state, recorded)) in [(1, first), (2, second)] {
                        if let state { bootstrap.record(Self.hello(place, state, recorded: recorded)) }
                    }
                    for hasSeenTerm in [false, true] {
                        let configuration = bootstrap.configuration(
                            clusterID: Self.clusterID, hasSeenTerm: hasSeenTerm)
                        let obstacle = bootstrap.obstacle(hasSeenTerm: hasSeenTerm)
                        #expect((configuration == nil) == (obstacle != nil), "\(first) \(second) \(hasSeenTerm)")
                    }
                }
            }
        }
    }

    @Test func joiningNodeNeverBootstrapsACluster() {
        let bootstrap = Bootstrap(founders: [], own: Self.member(0))
        #expect(bootstrap.missing.isEmpty && Self.configuration(bootstrap) == nil)
    }

    /// Invariant 59. Each founder has a root token, names a missing one, or has no such flag.
    @Test func missingRootTokenStopsTheBootstrapUnlessAFounderHasOne() {
        let kinds: [HelloFeatures] = [[], .rootToken, .missingRootToken]
        for number in 0..<27 {
            let features: [HelloFeatures] = [1, 3, 9].map { (divisor: Int) in kinds[number / divisor % 3] }
            let founders = Self.addresses.map { Bootstrap.Founder(id: .founder(address: $0), address: $0) }
            var bootstrap = Bootstrap(founders: founders, own: Self.member(0), features: features[0])
            for place in 1...2 {
                var hello = Self.hello(place)
                hello.features = features[place].rawValue
                bootstrap.record(hello)
            }
            let waits = features.contains(.missingRootToken) && !features.contains(.rootToken)
            #expect((Self.configuration(bootstrap) == nil) == waits, "\(features)")
            #expect((bootstrap.obstacle(hasSeenTerm: false)?.contains("-root-token-file") == true) == waits)
        }
    }
}
