import Testing
import VikNode
import VikStoreTools
import VikTestSupport
import VikWire

/// An operator follows the advice of `vikdb recover` from every small state of a cluster.
@Suite struct RecoveryPlannerTests {
    private static let original = ClusterID(high: 0x1000_0000_0000_FFFF, low: 1)
    private static let successor = ClusterID(high: 0x2000_0000_0000_0000, low: 1)
    private static let unrelated = ClusterID(high: 0x3000_0000_0000_0001, low: 2)

    /// Entries 1 to 10 of term 1 were acknowledged, and 11 to 20 of term 2.
    private enum Node: CaseIterable {
        case down, empty, behind, current, ofUnrelatedCluster, ofSuccessor
        /// A deposed leader, whose log is the longest.
        case diverged

        var cluster: ClusterID? {
            switch self {
            case .down, .empty: nil
            case .behind, .current, .diverged: original
            case .ofUnrelatedCluster: unrelated
            case .ofSuccessor: successor
            }
        }

        var last: LogPlace {
            switch self {
            case .behind: LogPlace(term: 2, index: 12)
            case .diverged: LogPlace(term: 1, index: 25)
            default: LogPlace(term: 2, index: 20)
            }
        }

        var acknowledged: LogIndex { cluster != original ? 0 : self == .diverged ? 10 : last.index }
    }

    private struct Operator {
        var nodes: [Node]
        let archive: LogPlace?
        var here = 0
        var lost: [String] = []
        var origin: String?
        /// The other members were added with entry 13.
        var founders = Int.max
        var isQuarantined = false

        private var all: [Member] {
            nodes.indices.map {
                Member(id: MemberID(rawValue: UInt64($0 + 1)), store: .zero, address: "h\($0):1", nodeName: "\($0)")
            }
        }

        func members(at index: LogIndex) -> [Member] { index < 13 ? Array(all.prefix(founders)) : all }

        private var store: RecoveryFacts.Store? {
            let node = nodes[here]
            guard let cluster = node.cluster else { return nil }
            let starts = [LogPlace(term: 1, index: 1), LogPlace(term: 2, index: 11)].filter {
                $0.term <= node.last.term
            }
            let configuration = Configuration(
                clusterID: cluster, members: node == .ofSuccessor ? [all[here]] : members(at: node.acknowledged))
            return RecoveryFacts.Store(
                [IndexedConfiguration(index: 1, configuration: configuration)],
                member: all[here].id, last: node.last, committed: 8, termStarts: starts, canStart: true,
                isQuarantined: isQuarantined)
        }

        private func reply(of node: Node, to cluster: ClusterID) -> RecoveryFacts.Peer {
            guard let own = node.cluster else { return node == .down ? .silent("") : .empty }
            guard own == cluster else { return own.succeeds(cluster) ? .successor : .unknown("") }
            return .store(
                .zero,
                LogEnd(
                    term: 3, durableIndex: node.last.index, durableTerm: node.last.term, commitIndex: 8, commitTerm: 1))
        }

        func runCommand() -> RecoveryPlanner.Step {
            let archives = archive.map { [RecoveryFacts.Archive(cluster: original, last: $0)] } ?? []
            var facts = RecoveryFacts(nodeName: "\(here)", store: store, archives: archives)
            while true {
                switch RecoveryPlanner(facts, lost: lost, hasNoArchive: archive == nil, origin: origin).nextStep {
                case .readArchive(let position):
                    facts.archives[position].configuration = Configuration(
                        clusterID: original, members: members(at: archive!.index))
                case .listen:
                    let running = nodes.indices.filter { $0 != here && nodes[$0].cluster == original }
                    facts.diallers = running.map { .init(all[$0], cluster: original) }
                case .contact(let members, let cluster):
                    for member in members {
                        facts.peers[member.address] = reply(of: nodes[Int(member.nodeName)!], to: cluster)
                    }
                case let step: return step
                }
            }
        }

        /// - Returns: the step that leaves nothing more to try; nil if the advice leads in a circle.
        mutating func followAdvice() -> RecoveryPlanner.Step? {
            for _ in 0..<16 {
                switch runCommand() {
                case .reject(.lossNotConfirmed(let names)): lost = names
                case .reject(.historiesDiffer): lost.append("\(here)")
                case .reject(.clusterNotChosen): origin = "1"
                case .reject(.runElsewhere(let name)): move(to: Int(name)!)
                case .reject(.unknownPeer(let name)) where nodes[Int(name)!] == .ofUnrelatedCluster:
                    nodes[Int(name)!] = .down
                case .reject(.unknownPeer(let name)): move(to: Int(name)!)
                case .reject(.noCopy) where nodes.contains { $0.cluster != nil }:
                    move(to: nodes.firstIndex { $0.cluster != nil }!)
                case let step: return step
                }
            }
            return nil
        }

        private mutating func move(to position: Int) {
            here = position
            lost = []
        }
    }

    /// The command runs on the first node, which therefore is not down.
    private static func states(of count: Int) -> [[Node]] {
        let first = Node.allCases.filter { $0 != .down }.map { [$0] }
        return (1..<count).reduce(first) { states, _ in states.flatMap { state in Node.allCases.map { state + [$0] } } }
    }

    private static func isRight(_ nodes: [Node], archive: LogPlace?) -> Bool {
        var person = Operator(nodes: nodes, archive: archive)
        let step = person.followAdvice()
        let own = nodes[person.here]
        let inStores = nodes.map(\.acknowledged).max()!
        let reachable = max(inStores, archive?.index ?? 0)
        let hasMajority = 2 * nodes.count { $0.cluster == original } > nodes.count
        let isUnconfirmed = nodes.indices.contains { nodes[$0].cluster == nil && !person.lost.contains("\($0)") }
        let kept = nodes.indices.count { nodes[$0].cluster == original && !person.lost.contains("\($0)") }
        let mayRecover = 2 * kept <= nodes.count && !nodes.contains(.ofSuccessor) && !isUnconfirmed
        switch step {
        case .useStore: return mayRecover && own.acknowledged == reachable
        case .useArchive: return mayRecover && archive?.index == reachable
        case .reject(.majorityExists):
            return own == .ofSuccessor || reachable == 0 || (hasMajority && inStores == reachable)
        case .reject(.majorityLacksArchive): return inStores < reachable
        case .reject(.successorResponds): return nodes.contains(.ofSuccessor)
        case .reject(.noCopy): return reachable == 0
        default: return false
        }
    }

    @Test(.needsReleaseBuild, arguments: [1, 3, 5])
    func adviceNeverDiscardsAReachableWriteNorRecoversBesideALiveCluster(size: Int) {
        let archives = [nil, LogPlace(term: 1, index: 5), LogPlace(term: 2, index: 15), LogPlace(term: 2, index: 20)]
        for archive in archives {
            let wrong = Self.states(of: size).first { !Self.isRight($0, archive: archive) }
            #expect(wrong == nil, "with the archive at \(String(describing: archive))")
        }
    }

    @Test(.needsReleaseBuild, arguments: [(1, 3), (3, 5)])
    func copyFromBeforeTheClusterGrewNeverWinsOverALaterMember(founders: Int, size: Int) {
        let states = Self.states(of: size).filter { nodes in
            nodes.allSatisfy { [nil, Self.original].contains($0.cluster) } && nodes.contains(.current)
                && nodes[founders...].allSatisfy { $0 == .current || $0.cluster == nil }
        }
        for archive in [nil, LogPlace(term: 1, index: 5), LogPlace(term: 2, index: 12)] {
            let wrong = states.first { nodes in
                var person = Operator(nodes: nodes, archive: archive, founders: founders)
                let hasMajority = 2 * nodes.count { $0.cluster != nil } > size
                let step = person.followAdvice()
                return step != (hasMajority ? .reject(.majorityExists) : .useStore) || nodes[person.here] != .current
            }
            #expect(wrong == nil, "with the archive at \(String(describing: archive))")
        }
    }

    enum Listing: CaseIterable { case asMember, asReplacedMember, inSettings, nowhere }
    enum Remote: CaseIterable { case down, empty, ahead, aheadButUnreachable, aheadButUnheard }

    /// As real ones do, the other node replies only to its own id, and never while it is empty.
    @Test(arguments: Listing.allCases, Remote.allCases)
    func runningNodeOutranksItsListingAndListedOneMustBeNamed(listing: Listing, remote: Remote) {
        let node = Member(id: MemberID(rawValue: 2), store: .zero, address: "h1:1", nodeName: "")
        let former = Member(id: MemberID(rawValue: 3), store: .zero, address: "h1:1", nodeName: "")
        let listed: [Listing: [Member]] = [.asMember: [node], .asReplacedMember: [former]]
        var archive = RecoveryFacts.Archive(cluster: Self.original, last: Node.behind.last)
        archive.configuration = Configuration(clusterID: Self.original, members: listed[listing] ?? [])
        var facts = RecoveryFacts(nodeName: "0", store: nil, archives: [archive])
        facts.configuredAddresses = listing == .inSettings ? ["h1:1"] : []
        let isHeard = remote != .down && remote != .aheadButUnheard
        facts.diallers = isHeard ? [.init(node, cluster: remote == .empty ? nil : Self.original)] : []
        func step(lost: String...) -> RecoveryPlanner.Step {
            RecoveryPlanner(facts, lost: lost, hasNoArchive: false, origin: nil).nextStep
        }
        if case .contact(let members, _) = step() {
            let end = LogEnd(term: 2, durableIndex: 20, durableTerm: 2, commitIndex: 20, commitTerm: 2)
            facts.peers["h1:1"] = members == [node] && remote != .empty ? .store(.zero, end) : .unknown("")
            if remote == .down || remote == .aheadButUnreachable { facts.peers["h1:1"] = .silent("") }
        }
        switch (remote, listing) {
        case (.ahead, _), (.aheadButUnheard, .asMember):
            #expect(step(lost: "0", "h1:1") == .reject(.runElsewhere("h1:1")))
        case (.down, .nowhere), (.empty, .nowhere), (.aheadButUnheard, .nowhere):
            #expect(step(lost: "0") == .useArchive(0))
        case (.aheadButUnreachable, _), (.aheadButUnheard, _):
            #expect(step(lost: "0", "h1:1") == .reject(.unknownPeer("h1:1")))
        case (.down, _), (.empty, _):
            #expect(step(lost: "0") == .reject(.lossNotConfirmed(["h1:1"])))
            #expect(step(lost: "0", "h1:1") == .useArchive(0))
        }
    }

    @Test(arguments: [("0", RecoveryPlanner.Rejection.notLost("0")), ("1", .notLost("1")), ("9", .notAMember("9"))])
    func onlyMembersWithoutDataMayBeNamedAsLost(name: String, rejection: RecoveryPlanner.Rejection) {
        let person = Operator(
            nodes: [.current, .behind, .down, .down, .down], archive: nil, lost: ["2", "3", "4", name])
        #expect(person.runCommand() == .reject(rejection))
    }

    /// Entry 15 has recorded a new store for node 1, and node 2 is lost.
    @Test(
        arguments: [
            (true, 15, false, RecoveryPlanner.Step.reject(.majorityExists)), (true, 15, true, .reject(.majorityExists)),
            (true, 14, false, .useStore), (true, 14, true, .reject(.majorityUncertain(["1"]))),
            (false, 20, false, .useStore),
        ] as [(Bool, LogIndex, Bool, RecoveryPlanner.Step)])
    func voterCountsOnlyIfItHoldsTheRecordOfItsStore(
        hasNewStore: Bool, last: LogIndex, isCompacted: Bool, step: RecoveryPlanner.Step
    ) {
        var members = Operator(nodes: [.current, .behind, .down], archive: nil).members(at: 1)
        let first = IndexedConfiguration(
            index: 1, configuration: Configuration(clusterID: Self.original, members: members))
        members[1].store = StoreID(high: 1, low: 1)
        let second = IndexedConfiguration(
            index: 15, configuration: Configuration(clusterID: Self.original, members: members))
        let store = RecoveryFacts.Store(
            isCompacted ? [second] : [first, second], member: members[0].id, last: Node.current.last, committed: 20,
            termStarts: [LogPlace(term: 2, index: 11)], canStart: true)
        var facts = RecoveryFacts(nodeName: "0", store: store, archives: [])
        facts.diallers = []
        let end = LogEnd(term: 2, durableIndex: last, durableTerm: 2, commitIndex: last, commitTerm: 2)
        facts.peers = ["h1:1": .store(hasNewStore ? members[1].store : .zero, end), "h2:1": .silent("")]
        #expect(RecoveryPlanner(facts, lost: ["2"], hasNoArchive: true, origin: nil).nextStep == step)
    }

    private static func recordedMembers(_ count: Int) -> [Member] {
        var members = Operator(nodes: Array(repeating: .current, count: count), archive: nil).members(at: 1)
        for position in members.indices { members[position].store = StoreID(high: 1, low: UInt64(position)) }
        return members
    }

    /// The first member's. Its log ends with entry 20, which may remove that member.
    private static func store(of members: [Member], isBeingRemoved: Bool, canStart: Bool) -> RecoveryFacts.Store {
        let configurations = [(1, members), (20, Array(members.dropFirst()))].map { index, members in
            IndexedConfiguration(index: index, configuration: Configuration(clusterID: Self.original, members: members))
        }
        return RecoveryFacts.Store(
            isBeingRemoved ? configurations : [configurations[0]], member: members[0].id, last: Node.current.last,
            committed: 19, termStarts: [LogPlace(term: 2, index: 11)], canStart: canStart)
    }

    /// Node 1 runs, and any further node is lost.
    private static func plannerDuringRemoval(size: Int, survivorEnd: LogIndex, canStart: Bool) -> RecoveryPlanner {
        let members = recordedMembers(size)
        let store = store(of: members, isBeingRemoved: true, canStart: canStart)
        var facts = RecoveryFacts(nodeName: "0", store: store, archives: [])
        facts.diallers = []
        let end = LogEnd(term: 2, durableIndex: survivorEnd, durableTerm: 2, commitIndex: 19, commitTerm: 2)
        facts.peers = ["h1:1": .store(members[1].store, end), "h2:1": .silent("")]
        return RecoveryPlanner(facts, lost: members.dropFirst(2).map(\.nodeName), hasNoArchive: true, origin: nil)
    }

    @Test(
        arguments: [
            (2, 19, true, RecoveryPlanner.Step.reject(.majorityExists)), (2, 19, false, .useStore),
            (3, 19, true, .useStore), (3, 20, true, .reject(.runElsewhere("1"))),
        ] as [(Int, LogIndex, Bool, RecoveryPlanner.Step)])
    func memberThatIsBeingRemovedIsRecoveredOnlyAsALastResort(
        size: Int, survivorEnd: LogIndex, canStart: Bool, step: RecoveryPlanner.Step
    ) {
        #expect(Self.plannerDuringRemoval(size: size, survivorEnd: survivorEnd, canStart: canStart).nextStep == step)
    }

    enum Removal: CaseIterable { case none, pending, undoneInArchive, committedInArchive }

    /// An old member dials the members of the newest configuration, and of the one before while that is pending.
    @Test(arguments: Removal.allCases, [false, true])
    func retirementIsPromisedOnlyWhereEveryOldMemberDials(removal: Removal, canStart: Bool) {
        let members = Self.recordedMembers(3)
        let remaining = Array(members.dropFirst())
        let store = Self.store(of: members, isBeingRemoved: removal != .none, canStart: canStart)
        var archive = RecoveryFacts.Archive(cluster: Self.original, last: LogPlace(term: 3, index: 30))
        let newest = [.none, .undoneInArchive].contains(removal) ? members : remaining
        archive.configuration = Configuration(clusterID: Self.original, members: newest)
        let facts = RecoveryFacts(
            nodeName: "0", store: store, archives: [.none, .pending].contains(removal) ? [] : [archive])
        let planner = RecoveryPlanner(facts, lost: [], hasNoArchive: true, origin: nil)
        for address in members.map(\.address) + ["elsewhere:1"] {
            let isDialledByAll = newest.contains { $0.address == address }
            let isDialledBySome = removal == .pending && members.contains { $0.address == address }
            let expected: RecoveryPlanner.Retirement =
                isDialledByAll ? .all : isDialledBySome ? .thoseUnawareOfRemoval : .unlikely
            #expect(planner.retirement(at: address) == expected, "at \(address)")
        }
        #expect((planner.ownMember == nil) == (removal == .committedInArchive))
    }

    @Test(arguments: [LogPlace(term: 2, index: 5), LogPlace(term: 3, index: 15), LogPlace(term: 1, index: 30)])
    func archiveOfAnotherHistoryWinsOnlyIfThisNodeIsNamedAsLost(archive: LogPlace) {
        var person = Operator(nodes: [.current, .down, .down], archive: archive, lost: ["1", "2"])
        #expect(person.runCommand() == .reject(.historiesDiffer))
        person.lost.append("0")
        #expect(person.runCommand() == .useArchive(0))
    }

    @Test func storeThatIsGivenUpHidesNoSurvivorThatIsAheadOfTheArchive() {
        let person = Operator(
            nodes: [.current, .diverged, .down], archive: LogPlace(term: 1, index: 15), lost: ["0", "2"])
        #expect(person.runCommand() == .reject(.runElsewhere("1")))
    }

    @Test func laterGenerationInAnArchiveWinsOnlyIfItIsChosen() {
        let archives = [Self.original, Self.successor].map {
            RecoveryFacts.Archive(cluster: $0, last: Node.current.last)
        }
        let facts = RecoveryFacts(nodeName: "0", store: nil, archives: archives)
        let steps = [nil, "2"].map { RecoveryPlanner(facts, lost: [], hasNoArchive: false, origin: $0).nextStep }
        #expect(steps == [.reject(.clusterNotChosen([Self.original, Self.successor])), .readArchive(1)])
        #expect(facts.latestGeneration(of: Self.original) == Self.successor)
    }

    @Test func clusterSucceedsOnlyEarlierGenerationsOfItsOwnLineEvenWhenTheyWrap() {
        var random = SplitMix64(seed: 1)
        let first = Self.original.successor(using: &random)
        #expect(first.succeeds(Self.original) && first.successor(using: &random).succeeds(Self.original))
        #expect(!Self.original.succeeds(first) && !first.succeeds(Self.successor) && !Self.unrelated.succeeds(first))
    }

    @Test func quarantinedStoreIsUsedOnlyIfNoOtherCopyCompetes() {
        func step(_ nodes: Node..., archive: LogPlace? = nil) -> RecoveryPlanner.Step? {
            var user = Operator(nodes: nodes, archive: archive, isQuarantined: true)
            return user.followAdvice()
        }
        let rejection = RecoveryPlanner.Step.reject(.quarantinedStoreNotComparable)
        #expect(step(.behind, .down, .down, archive: Node.current.last) == rejection)
        #expect(step(.behind, .current, .down) == rejection)
        #expect(step(.current, .behind, .behind) == rejection)
        #expect(step(.current, .down, .down, archive: Node.behind.last) == .useStore)
        #expect(step(.current, .down, .empty) == .useStore)
    }
}
