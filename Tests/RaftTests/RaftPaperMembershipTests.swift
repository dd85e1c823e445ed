import NIOCore
import Testing
import VikNode
import VikTestSupport
import VikWire

/// Which members count: bootstrapping a cluster, the stores on record, and a member that lost its disk.
extension RaftPaperTests {
    // MARK: Bootstrap

    @Test("Founding: an empty store neither votes nor campaigns before all founders have answered as empty")
    func bootstrapGate() {
        var subject = RaftSubject(disk: SimulatedDisk(store: Names.store(1)))
        subject.identifyAll()
        #expect(subject.tick(200).isEmpty && subject.core.term == 0 && !subject.core.mayVote)
        #expect(subject.step(.voteRequest(1, last: (0, 0)), from: 2).isEmpty)
        #expect(subject.core.storeState == .empty)
        subject.input { $0.bootstrap(Names.configuration(3)) }
        #expect(subject.core.mayVote)
        #expect(subject.step(.voteRequest(1, last: (0, 0)), from: 2).to(2) == [.vote(1, granted: true)])
    }

    @Test("Founding: the elected founder's first entry is the configuration; it counts itself only once it is durable")
    func bootstrapEntry() {
        var subject = RaftSubject(disk: SimulatedDisk(store: Names.store(1)))
        subject.identifyAll()
        subject.input { $0.bootstrap(Names.configuration(3)) }
        subject.elect()
        #expect(subject.node.disk.entries.map(\.kind) == [.configuration])
        #expect(subject.core.clusterID == .zero)
        subject.match(1, from: 2)
        #expect(subject.core.commit == 1 && subject.core.clusterID == Names.configuration(3).clusterID)
    }

    @Test("Founding: a founder that finds a cluster takes on its identity and drops its own")
    func foundersDisagree() {
        var subject = RaftSubject(disk: SimulatedDisk(store: Names.store(1)))
        subject.identifyAll()
        subject.input { $0.bootstrap(Names.configuration(3, clusterID: 1)) }
        subject.elect()
        let other = Names.configuration(3, clusterID: 2)
        subject.append([other], term: 2, after: (0, 0), from: 3)
        #expect(subject.core.configuration == other && subject.core.clusterID == .zero)
        subject.step(.append(term: 2, after: (1, 2), commit: 1), from: 3)
        #expect(subject.core.clusterID == other.clusterID)
        subject.input { $0.bootstrap(Names.configuration(3, clusterID: 3)) }
        #expect(subject.core.configuration == other)
    }

    // MARK: Stores

    @Test("A message of a store that the member has not shown is ignored")
    func unknownStore() {
        var subject = RaftSubject()
        subject.step(.heartbeat(9), from: 2, generation: 2)
        subject.step(.heartbeat(9), from: 8)
        #expect(subject.core.term == 1)
    }

    @Test("Votes of a store that is not on record count for nothing")
    func unrecordedStoreVotes() {
        var subject = RaftSubject()
        subject.identify(2, generation: 2)
        subject.campaign()
        subject.step(.vote(2, granted: true, isPreVote: true), from: 2, generation: 2)
        #expect(subject.core.role == .preCandidate)
        subject.step(.vote(2, granted: true, isPreVote: true), from: 3)
        subject.step(.vote(2, granted: true), from: 2, generation: 2)
        #expect(subject.core.role == .candidate)
        subject.step(.vote(2, granted: true), from: 3)
        #expect(subject.core.isLeader)
    }

    @Test("A member whose disk was lost counts for nothing until its new store is recorded by a quorum of the others")
    func wipedMember() {
        var subject = RaftSubject.newLeader()
        subject.match(2, from: 3)
        subject.identify(2, generation: 2)
        // The new store claims the old one's entries and confirms reads, but neither counts.
        subject.propose()
        subject.match(3, from: 2, generation: 2)
        #expect(subject.core.commit == 2)
        let read = subject.read()
        subject.answerHeartbeat(round: 1, from: 2, generation: 2)
        #expect(subject.confirmedReads().isEmpty)
        subject.answerHeartbeat(round: 1, from: 3)
        #expect(subject.confirmedReads() == [read.context])

        subject.match(3, from: 3)
        subject.tick(5)
        #expect(subject.node.disk.entry(at: 4)?.kind == .configuration && subject.core.commit == 3)
        subject.match(4, from: 2, generation: 2)
        #expect(subject.core.commit == 3)
        subject.match(4, from: 3)
        #expect(subject.core.commit == 4)
        #expect(subject.core.configuration?.member(Names.member(2))?.store == Names.store(2, generation: 2))

        // From now on it counts.
        subject.propose()
        subject.match(5, from: 2, generation: 2)
        #expect(subject.core.commit == 5)
        subject.tick(20)
        #expect(subject.core.lastIndex == 5)
    }

    @Test("A new store starts from nothing: what the old one had acknowledged is forgotten")
    func wipedMemberMatch() {
        var subject = RaftSubject.newLeader()
        subject.match(2, from: 3)
        subject.identify(3, generation: 2)
        #expect(subject.tick(5).to(3).compactMap(\.asHeartbeat).map(\.commit) == [0])
        // Delayed messages from the old store do not count either.
        subject.propose()
        subject.match(3, from: 3)
        #expect(subject.core.commit == 2)
    }

    @Test("Check-quorum does not count a store that is not on record")
    func wipedMemberCheckQuorum() {
        var subject = RaftSubject.newLeader()
        subject.identify(2, generation: 2)
        for _ in 0..<4 {
            subject.tick(20)
            subject.answerHeartbeat(from: 2, generation: 2)
        }
        #expect(!subject.core.isLeader)
    }

    @Test("One store is recorded at a time, and only once an entry of the leader's own term is committed")
    func oneRecordAtATime() {
        var subject = RaftSubject(members: 5)
        subject.elect(by: [2, 3])
        subject.identify(4, generation: 2)
        subject.identify(5, generation: 2)
        subject.tick(10)
        #expect(subject.core.lastIndex == 2)
        for peer in [2, 3] { subject.match(2, from: peer) }
        subject.tick(10)
        #expect(subject.node.disk.entries.map(\.kind) == [.configuration, .noOp, .configuration])
        for peer in [2, 3] { subject.match(3, from: peer) }
        subject.tick(5)
        #expect(subject.core.lastIndex == 4)
        for peer in [2, 3] { subject.match(4, from: peer) }
        for number in [4, 5] {
            #expect(
                subject.core.configuration?.member(Names.member(number))?.store
                    == Names.store(number, generation: 2))
        }
    }

    @Test("A member with a new disk votes only once the entry with its store is durable on it")
    func wipedMemberVotes() throws {
        var subject = RaftSubject(disk: SimulatedDisk(store: Names.store(1, generation: 2)))
        subject.identifyAll()
        subject.holdsDisk = true
        let old = Names.configuration(3)
        subject.append([old], term: 1, after: (0, 0), commit: 1, from: 2)
        subject.persist()
        #expect(!subject.core.mayVote && !subject.core.mayServeReads)
        #expect(subject.tick(100).isEmpty && subject.core.role == .follower)
        subject.append([old.withNewStore(of: 1)], term: 1, after: (1, 1), commit: 1, from: 2)
        #expect(!subject.core.mayVote)
        // The first write records that the older configuration is committed.
        while !subject.persist().contains(where: { $0.message == .matched(2, term: 1) }) {
            #expect(!subject.core.mayVote)
            try #require(subject.node.pending != nil)
        }
        #expect(subject.core.mayVote)
    }

    @Test("A store does not count by an entry that is not known to be committed, not even after a restart")
    func uncommittedRecord() {
        let old = Names.configuration(3)
        var disk = SimulatedDisk(
            store: Names.store(1), hardState: HardState(term: 1), terms: [1], configuration: old)
        // A stale leader recorded member 2's new store here and nowhere else.
        var writer = RaftSubject(disk: disk)
        writer.identify(3)
        writer.append([old.withNewStore(of: 2)], term: 1, after: (1, 1), from: 3)
        disk = writer.node.disk
        var subject = RaftSubject(disk: disk)
        subject.identify(2, generation: 2)
        subject.campaign()
        subject.step(.vote(2, granted: true, isPreVote: true), from: 2, generation: 2)
        #expect(subject.core.role == .preCandidate)
    }

    @Test("A record that is committed is saved as such at once, so that it counts after a restart")
    func committedRecordIsSaved() {
        let old = Names.configuration(3)
        var subject = RaftSubject()
        subject.append([old.withNewStore(of: 2)], term: 1, after: (1, 1), commit: 1, from: 3)
        subject.step(.heartbeat(1, commit: 2), from: 3)
        subject.restart()
        subject.identify(2, generation: 2)
        subject.campaign()
        subject.step(.vote(2, granted: true, isPreVote: true), from: 2, generation: 2)
        #expect(subject.core.role == .candidate && subject.core.clusterID == old.clusterID)
    }

    @Test("A record that is truncated is forgotten with its entry")
    func truncatedRecord() {
        let old = Names.configuration(3)
        let new = old.withNewStore(of: 1)
        var subject = RaftSubject()
        subject.append([new], term: 1, after: (1, 1), commit: 1, from: 2)
        #expect(subject.core.configuration == new && !subject.core.mayVote)
        subject.step(.append(term: 2, after: (1, 1), [2]), from: 3)
        #expect(subject.core.configuration == old && subject.core.mayVote)
    }
}
