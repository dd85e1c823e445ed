import NIOCore
import Testing
import VikNode
import VikPlatform
import VikTestSupport
import VikWire

/// Leadership transfer, on request (dissertation §3.10) or because the leader's disk fails.
extension RaftPaperTests {
    // MARK: The leader

    @Test("diss. §3.10 leadership goes to a voter that answers, and to nobody else")
    func transferTarget() throws {
        var subject = RaftSubject.leader()
        try subject.propose(.add(nodeName: "new", address: "new:1", becomesVoter: false))
        subject.matchAll(by: [2, 3])
        subject.identify(6)
        subject.tick(60, answeredBy: [2, 6])
        subject.matchAll(by: [2, 3])
        subject.tick(60, answeredBy: [2, 6])
        subject.matchAll(by: [6])
        for target in [1, 3, 6, 9] { #expect(subject.transferLeadership(to: target) == false, "\(target)") }
        #expect(!subject.core.isTransferringLeadership)
        #expect(subject.transferLeadership(to: 2) && subject.core.isTransferringLeadership)
        #expect(subject.transferLeadership(to: 2) == false, "a transfer is under way")

        var follower = RaftSubject()
        #expect(follower.transferLeadership(to: 2) == false)
    }

    @Test("diss. §3.10 without a target: to the voter with most of the log")
    func transferToTheBest() {
        var subject = RaftSubject.leader(of: 5)
        subject.propose(2)
        for (peer, match) in [(2, 8), (3, 7), (4, 9), (5, 8)] as [(Int, LogIndex)] { subject.match(match, from: peer) }
        #expect(subject.core.commit == 8)
        #expect(subject.transferLeadership() == true)
        #expect(subject.match(9, from: 3).timeoutNows == [4])
    }

    @Test("diss. §3.10 the target is told only once it has the whole log, and all of it is committed; and once")
    func transferWaitsForTheLog() {
        var subject = RaftSubject.leader(of: 5)
        subject.propose()
        #expect(subject.transferLeadership(to: 2) == true)
        #expect([3, 4].flatMap { subject.match(8, from: $0) }.timeoutNows.isEmpty && subject.core.commit == 8)
        #expect(subject.match(8, from: 2).timeoutNows == [2])
        #expect(subject.tick(29, answeredBy: [2, 3, 4, 5]).timeoutNows.isEmpty)

        var uncommitted = RaftSubject.leader(of: 5)
        uncommitted.propose()
        #expect(uncommitted.transferLeadership(to: 2) == true)
        #expect(uncommitted.match(8, from: 2).timeoutNows.isEmpty && uncommitted.core.commit == 7)
        #expect(uncommitted.match(8, from: 3).timeoutNows == [2])
    }

    @Test("Another voter is told if the first one does not stand, unless it must be that one")
    func transferIsPassedOn() {
        var subject = RaftSubject.leader(of: 5)
        #expect(subject.transferLeadership() == true)
        // Member 2 was told at once.
        #expect(subject.tick(14, answeredBy: [2, 3, 4, 5]).timeoutNows.isEmpty)
        #expect(subject.tick(1, answeredBy: [2, 3, 4, 5]).timeoutNows == [3])
        #expect(subject.tick(15, answeredBy: [2, 3, 4, 5]).timeoutNows.isEmpty)
        #expect(!subject.core.isTransferringLeadership && subject.core.isLeader)

        var named = RaftSubject.leader(of: 5)
        #expect(named.transferLeadership(to: 4) == true)
        #expect(named.tick(30, answeredBy: [2, 3, 4, 5]).timeoutNows.isEmpty)
    }

    @Test("diss. §3.10 no proposal is accepted meanwhile; after the shortest election timeout the leader goes on")
    func transferIsAbandoned() {
        for isTold in [false, true] {
            var subject = RaftSubject.leader()
            subject.propose()
            subject.match(6, from: 3)
            if isTold { subject.match(6, from: 2) }
            #expect(subject.transferLeadership(to: 2) == true)
            for _ in 0..<30 {
                #expect(subject.core.isTransferringLeadership)
                subject.input { core in #expect(core.propose([Proposal(.command, ByteBuffer(string: "x"))]) == nil) }
                subject.tick(1, answeredBy: [2, 3])
            }
            #expect(!subject.core.isTransferringLeadership && subject.core.isLeader && subject.core.lastIndex == 6)
            subject.propose()
            #expect(subject.matchAll(by: [2, 3]).timeoutNows.isEmpty)
            #expect(subject.core.commit == 7)
            #expect(subject.transferLeadership(to: 2) == true, "and may try again")
        }
    }

    @Test("diss. §3.10 a leader yields to the one that it has told to stand, and to that alone")
    func leaderYieldsToTarget() {
        var subject = RaftSubject.leader()
        #expect(subject.transferLeadership(to: 2) == true)
        #expect(subject.step(.voteRequest(3, last: (5, 2)), from: 3).isEmpty && subject.core.isLeader)
        let request = VoteRequest(term: 3, isPreVote: false, isLeadershipTransfer: true, lastIndex: 5, lastTerm: 2)
        #expect(subject.step(.voteRequest(request), from: 2).to(2) == [.vote(3, granted: true)])
        #expect(!subject.core.isLeader && subject.node.timesDeposed == 1)
    }

    @Test("A transfer and a change of the members exclude each other")
    func transferAndChange() throws {
        var subject = RaftSubject.leader()
        #expect(subject.transferLeadership(to: 2) == true)
        #expect(throws: MembershipRejection.self) { try subject.propose(.remove(Names.member(3))) }
        // Nor is a lost disk recorded, nor a learner promoted.
        subject.identify(3, generation: 2)
        subject.tick(29, answeredBy: [2])
        #expect(subject.core.isTransferringLeadership && subject.core.lastIndex == 5)
        subject.tick(6, answeredBy: [2])
        #expect(subject.core.lastIndex == 6)

        // The change came first: no member is told to campaign before it is committed, and a removed member never is.
        var changing = RaftSubject.leader()
        try changing.propose(.remove(Names.member(3)))
        #expect(changing.transferLeadership(to: 3) == false)
        #expect(changing.transferLeadership(to: 2) == true)
        #expect(changing.tick(5, answeredBy: [2, 3]).timeoutNows.isEmpty)
        #expect(changing.match(6, from: 2).timeoutNows == [2])
    }

    // MARK: The target

    @Test("diss. §3.10 a target stands at once, without a pre-vote, and says why")
    func timeoutNow() {
        var subject = RaftSubject()
        subject.step(.heartbeat(1), from: 2)
        let requests = subject.step(.timeoutNow(1), from: 2).voteRequests
        #expect(requests.count == 2 && requests.allSatisfy { !$0.isPreVote && $0.isLeadershipTransfer && $0.term == 2 })
        #expect(subject.core.role == .candidate && subject.vote == Names.member(1))
        // A voter grants this vote even while it hears from a leader.
        var voter = RaftSubject()
        voter.step(.heartbeat(1), from: 2)
        #expect(voter.step(.voteRequest(2, last: (1, 1)), from: 3).isEmpty)
        let request = VoteRequest(term: 2, isPreVote: false, isLeadershipTransfer: true, lastIndex: 1, lastTerm: 1)
        #expect(voter.step(.voteRequest(request), from: 3).to(3) == [.vote(2, granted: true)])
    }

    @Test("Who has much to apply takes over from nobody, and stands after the others")
    func behind() {
        var subject = RaftSubject()
        subject.step(.heartbeat(1), from: 2)
        subject.input { $0.isBehind = true }
        #expect(subject.step(.timeoutNow(1), from: 2).isEmpty && subject.core.role == .follower)
        #expect(subject.tick(59).isEmpty, "the others have stood by now")
        #expect(subject.tick(31).voteRequests.count == 2, "nobody has")
    }

    @Test("diss. §3.10 only the leader of the current term says so, and only a follower listens")
    func timeoutNowOfOthers() {
        var subject = RaftSubject(term: 3)
        subject.step(.heartbeat(3), from: 2)
        for term in [2, 1] as [Term] { #expect(subject.step(.timeoutNow(term), from: 2).isEmpty) }
        #expect(subject.rejection(of: .timeoutNow(3), from: 3) == .secondLeader(term: 3, leader: Names.member(2)))
        #expect(subject.core.role == .follower && subject.core.term == 3)
        // If the message is from a term with no known leader, the node follows but does not campaign.
        #expect(subject.step(.timeoutNow(4), from: 3).isEmpty)
        #expect(subject.core.role == .follower && subject.core.term == 4)

        var leader = RaftSubject.leader()
        #expect(leader.rejection(of: .timeoutNow(2), from: 2) == .secondLeader(term: 2, leader: Names.member(1)))
        #expect(leader.core.isLeader && leader.core.term == 2)
    }

    // MARK: Disk failure at the leader

    @Test("A leader whose write is out for the longest election timeout resigns, and does not stand itself")
    func stalledDisk() {
        var subject = RaftSubject.leader()
        subject.holdsDisk = true
        subject.propose()
        subject.match(6, from: 3)
        #expect(subject.tick(59, answeredBy: [2, 3]).timeoutNows.isEmpty && subject.core.isLeader)
        // The member that has the entry is told to campaign.
        #expect(subject.tick(1, answeredBy: [2, 3]).timeoutNows == [3])
        #expect(!subject.core.isLeader && subject.node.timesDeposed == 1 && subject.core.isDiskStalled)
        #expect(subject.tick(500).isEmpty && subject.core.role == .follower && subject.core.term == 2)
        #expect(subject.step(.voteRequest(3, last: (6, 2)), from: 3).isEmpty, "no vote that is not durable")
        #expect(subject.persist().isEmpty)
        #expect(subject.persist().to(3) == [.vote(3, granted: true)])
        subject.holdsDisk = false
        #expect(subject.campaign().voteRequests.count == 2, "its disk is back")
    }

    @Test("A leader whose writes are always slow stays although a voter is one write ahead", arguments: [70, 180])
    func slowDiskOfAll(ticks: Int) {
        var subject = RaftSubject.leader()
        subject.holdsDisk = true
        subject.propose()
        subject.tick(ticks, answeredBy: [2, 3])
        subject.persist()
        subject.propose()
        subject.match(7, from: 3)
        #expect(subject.tick(ticks, answeredBy: [2, 3]).timeoutNows.isEmpty && subject.core.isLeader)
        #expect(subject.tick(2 * ticks, answeredBy: [2, 3]).timeoutNows == [3])
    }

    @Test("A leader with a stalled disk stays if no other disk has more")
    func stalledDiskOfAll() {
        var subject = RaftSubject.leader()
        subject.holdsDisk = true
        subject.propose()
        subject.tick(200, answeredBy: [2, 3])
        #expect(subject.core.isLeader)
        // A disk that is only a little faster does not help.
        subject.match(6, from: 3)
        let limit = RaftOptions().electionTimeouts.upperBound.ticks
        #expect(subject.tick(limit - 1, answeredBy: [2, 3]).timeoutNows.isEmpty)
        #expect(subject.tick(1, answeredBy: [2, 3]).timeoutNows == [3])
    }

    @Test(
        "A leader whose log finds no room for the longest election timeout resigns; meanwhile it acknowledges nothing")
    func fullDiskOfLeader() {
        var subject = RaftSubject.leader()
        subject.holdsDisk = true
        subject.propose()
        subject.rejectWrite()
        #expect(subject.core.isLogFull && subject.node.pending == nil)
        subject.match(6, from: 3)
        #expect(subject.core.commit == 5, "this node's disk does not count")
        subject.match(6, from: 2)
        #expect(subject.core.commit == 6 && subject.core.applicable == 5)
        #expect(subject.tick(59, answeredBy: [2, 3]).timeoutNows.isEmpty && subject.core.isLeader)
        #expect(subject.tick(1, answeredBy: [2, 3]).timeoutNows == [2])
        #expect(subject.tick(500).isEmpty && subject.core.role == .follower)
        // Once it has space, it acts as a normal member again and keeps its entries.
        subject.input { $0.logHasRoom() }
        subject.persist()
        #expect(subject.core.applicable == 6 && subject.core.lastIndex == 6)
        subject.holdsDisk = false
        subject.campaign()
    }

    @Test("A follower whose log finds no room accepts no entries, acknowledges none, and votes")
    func fullDiskOfFollower() {
        var subject = RaftSubject()
        subject.holdsDisk = true
        subject.step(.append(term: 1, after: (1, 1), [1]), from: 2)
        #expect(subject.rejectWrite().isEmpty)
        #expect(subject.step(.append(term: 1, after: (2, 1), [1]), from: 2).isEmpty && subject.core.lastIndex == 2)
        #expect(subject.step(.heartbeat(1), from: 2).to(2).count == 1)
        #expect(subject.step(.timeoutNow(1), from: 2).isEmpty)
        #expect(subject.tick(300).isEmpty && subject.core.role == .follower, "it does not stand")
        subject.step(.voteRequest(2, last: (2, 1)), from: 3)
        #expect(subject.persist().to(3) == [.vote(2, granted: true)])
        #expect(subject.node.disk.lastIndex == 1)
        subject.holdsDisk = false
        subject.step(.append(term: 2, after: (2, 1), [2]), from: 3)
        #expect(subject.core.lastIndex == 2)
        subject.input { $0.logHasRoom() }
        #expect(subject.step(.append(term: 2, after: (2, 1), [2]), from: 3).to(3) == [.matched(3, term: 2)])
    }

    /// Why a member may not stand for election.
    enum Hindrance: CaseIterable {
        case isLearner, isLogFull, isInstalling
    }

    @Test(
        "A node that may not stand for election still votes when it has heard no leader",
        arguments: Hindrance.allCases)
    func voteOfOneThatMayNotStand(hindrance: Hindrance) {
        let role = hindrance == .isLearner ? MemberRole.learner : .voter
        var subject = RaftSubject(
            disk: SimulatedDisk(
                store: Names.store(1), hardState: HardState(term: 1), terms: [1],
                configuration: Names.configuration(3).changing(Names.member(1)) { $0.role = role }))
        subject.identifyAll()
        subject.step(.heartbeat(1), from: 2)
        switch hindrance {
        case .isLearner: break
        case .isInstalling: subject.input { $0.beginInstalling() }
        case .isLogFull:
            subject.holdsDisk = true
            subject.step(.append(term: 1, after: (1, 1), [1]), from: 2)
            subject.rejectWrite()
            subject.holdsDisk = false
        }
        #expect(subject.step(.voteRequest(2, last: (2, 1), isPreVote: true), from: 3).isEmpty)
        subject.tick(60)
        let rejected = (60..<200).filter { _ in
            let answers = subject.step(.voteRequest(2, last: (2, 1), isPreVote: true), from: 3)
            #expect(subject.tick().isEmpty && subject.core.role == .follower)
            return answers.to(3) != [.vote(2, granted: true, isPreVote: true)]
        }
        #expect(rejected == [], "after this many ticks without a leader")
    }

    @Test("A candidate asks for no vote with a log that found no room")
    func fullDiskOfCandidate() {
        var subject = RaftSubject()
        subject.holdsDisk = true
        // An entry that is being written, and another that waits: the candidate's claim is written with the second.
        subject.step(.append(term: 1, after: (1, 1), [1]), from: 2)
        subject.step(.append(term: 1, after: (2, 1), [1]), from: 2)
        #expect(subject.step(.timeoutNow(1), from: 2).isEmpty && subject.core.role == .candidate)
        #expect(subject.persist().isEmpty)
        #expect(subject.rejectWrite().isEmpty)
        #expect(subject.core.role == .follower && subject.core.term == 2 && subject.vote == Names.member(1))
        #expect(subject.node.disk.hardState.vote == Names.member(1) && subject.node.disk.lastIndex == 2)
        subject.input { $0.logHasRoom() }
        #expect(subject.persist().voteRequests.isEmpty)
        subject.holdsDisk = false
        #expect(subject.campaign().voteRequests.allSatisfy { $0.lastIndex == 3 })
    }
}
