import VikNode
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Operators, who add and remove machines and transfer leadership concurrently with everything else.
extension Simulation {
    /// Asks some node, most often the leader, for a change that may or may not make sense.
    func changeMembers() {
        guard let configuration = oracle.configuration else { return }
        let nodeName = nodes.randomElement(using: &random)!.nodeName
        let isMember = configuration.members.contains { $0.nodeName == nodeName }
        let request: AdminRequest
        if !isMember || chance(10) {
            let address = nodes.first { $0.nodeName == nodeName }!.address
            request = .setMember(nodeName: nodeName, address: address, becomesVoter: chance(75))
        } else if chance(25) {
            request = .promote(nodeName: nodeName)
        } else {
            request = .remove(nodeName: nodeName)
        }
        ask(request)
    }

    /// One member goes down for a long time. A spare is then added, and once it is a voter another founder is removed.
    func replaceMember() {
        guard let configuration = oracle.configuration, let leader = leaderPosition,
            let spare = nodes.first(where: { $0.member == .none }),
            let away = voters(of: configuration).nodes.filter({ $0.position != leader && $0.process != nil })
                .randomElement(using: &random)
        else { return }
        crash(away, restartAfter: draw(3_000_000...8_000_000))
        ask(.setMember(nodeName: spare.nodeName, address: spare.address, becomesVoter: true), at: leader)
        awaitReplacement(of: away, by: spare, attempts: 30)
    }

    private func awaitReplacement(of away: SimulatedNode, by spare: SimulatedNode, attempts: Int) {
        schedule(after: 100_000) { [unowned self] in
            guard isFaulty, attempts > 0, let configuration = oracle.configuration else { return }
            guard configuration.member(spare.member)?.role == .voter, let leader = leaderPosition else {
                return awaitReplacement(of: away, by: spare, attempts: attempts - 1)
            }
            let leaving = voters(of: configuration).nodes.first { node in
                node !== away && node !== spare && node.position != leader
            }
            guard let leaving else { return }
            coverage[.membersReplaced] += 1
            ask(.remove(nodeName: leaving.nodeName), at: leader)
        }
    }

    /// One voter goes down for a long time. Another is then given a new address, and restarts there once it knows.
    func moveMember() {
        guard let configuration = oracle.configuration, let leader = leaderPosition else { return }
        let others = voters(of: configuration).nodes.filter { $0.position != leader && $0.process != nil }
            .shuffled(using: &random)
        guard let away = others.first else { return }
        // If there is no other voter to move, the leader moves.
        let moving = others.count > 1 ? others[1] : nodes[leader]
        crash(away, restartAfter: draw(3_000_000...8_000_000))
        move(moving, askedAt: leader)
    }

    /// Requests a new address for a node, which leaves its old address as soon as that entry is on its disk.
    package func move(_ node: SimulatedNode, askedAt leader: Int) {
        nextPort += 1
        let address = "\(node.nodeName):\(nextPort)"
        ask(.setMember(nodeName: node.nodeName, address: address, becomesVoter: true), at: leader)
        awaitMove(of: node, to: address, attempts: 30, whileFaulty: isFaulty)
    }

    private func awaitMove(of node: SimulatedNode, to address: String, attempts: Int, whileFaulty: Bool) {
        schedule(after: 50_000) { [unowned self] in
            // Once the faults have ended, it stays where it is.
            guard attempts > 0, isFaulty == whileFaulty else { return }
            guard let core = node.process?.shell.core, !node.isPaused,
                let known = core.committedConfiguration, known.index <= core.applicable,
                known.configuration.member(node.member)?.address == address
            else { return awaitMove(of: node, to: address, attempts: attempts - 1, whileFaulty: whileFaulty) }
            coverage[.membersMoved] += 1
            trace.note(21, UInt64(node.position), text: "\(node.nodeName) moves to \(address)")
            crash(node, restartAfter: draw(10_000...500_000))
        }
    }

    /// A peer has refused the address of a process. If its move was left unfinished, the operator now finishes it.
    func noteRefusedAddress(of process: SimulatedProcess) {
        let node = process.node
        guard !node.isClone, !node.isFormer, node.addressChanges.isEmpty,
            let recorded = oracle.configuration?.member(node.member)?.address, recorded != process.address
        else { return }
        trace.note(21, UInt64(node.position), text: "\(node.nodeName) is brought to \(recorded)")
        node.addressChanges = AddressChanges(from: process.address, to: recorded)
        at(process, after: draw(10_000...200_000)) { [unowned self] in crash(node, restartAfter: draw(10_000...100_000))
        }
    }

    /// Starts a stopped node at another address. To its peers that is a clone of a machine that is off.
    package func startAsClone(_ node: SimulatedNode, at address: String) {
        node.isClone = true
        node.addressChanges = AddressChanges(from: node.address, to: address)
        restart(node.position)
    }

    /// A leader removes the only other voter while that voter is unresponsive and reads are waiting for it.
    func shrinkQuorum() {
        guard let configuration = oracle.configuration, configuration.voterCount == 2, let leader = leaderPosition,
            let other = voters(of: configuration).nodes.first(where: { $0.position != leader && $0.process != nil })
        else { return }
        coverage[.quorumsShrunk] += 1
        pause(other)
        schedule(after: draw(50_000...300_000)) { [unowned self] in resume(other) }
        for _ in 0..<3 { issue(.get(key: clients.keys[0], .linearizable), client: .max, at: nodes[leader]) }
        schedule(after: draw(500...5_000)) { [unowned self] in ask(.remove(nodeName: other.nodeName), at: leader) }
    }

    func handOver() {
        coverage[.handOvers] += 1
        ask(.transferLeadership(to: chance(50) ? nodes.randomElement(using: &random)!.nodeName : nil))
    }

    package func ask(_ request: AdminRequest, at position: Int? = nil) {
        let asked = position ?? (chance(80) ? leaderPosition : nil) ?? Int.random(in: 0..<nodes.count, using: &random)
        guard let process = nodes[asked].process else { return }
        trace.note(16, UInt64(asked), text: "operator asks \(nodes[asked].nodeName): \(request)")
        let requestID = clients.makeRequestID()
        let forwards = chance(50)
        at(process, after: draw(20...400)) { [unowned self] in
            arrive(.request(.administer(request, forwards: forwards, operatorSink.sink.caller(requestID))), at: process)
        }
    }

    func takeOperatorReplies() {
        for reply in operatorSink.replies.takeAll() {
            trace.note(17, reply.requestID, text: "operator is told \(reply.outcome)")
            if case .notChanged = reply.outcome { coverage[.changesRejected] += 1 }
        }
    }

    /// Applies a committed configuration to the machines. An added machine is started. A removed machine is
    /// decommissioned some time later, and can return only as a new member with an empty disk.
    func staff() {
        takeOperatorReplies()
        guard let configuration = oracle.configuration, oracle.configurationIndex > staffedIndex else { return }
        staffedIndex = oracle.configurationIndex
        for member in configuration.members {
            let node = nodes.first { $0.nodeName == member.nodeName || $0.member == member.id }!
            if node.member == .none {
                coverage[.membersAdded] += 1
                node.member = member.id
                schedule(after: draw(1_000...300_000)) { [unowned self] in start(node) }
            }
            if member.role == .voter, roles[member.id] ?? .voter != .voter { coverage[.learnersPromoted] += 1 }
            roles[member.id] = member.role
        }
        for node in machines where node.member != .none && configuration.member(node.member) == nil {
            guard removed.insert(node.member).inserted else { continue }
            coverage[.membersRemoved] += 1
            if let process = node.process, process.ledBefore || process.wasLeader { coverage[.leaderRemoved] += 1 }
            let former = node.member
            schedule(after: draw(100_000...3_000_000)) { [unowned self] in takeAway(node, former) }
        }
    }

    func takeAway(_ node: SimulatedNode, _ former: MemberID) {
        guard node.member == former else { return }
        trace.note(18, UInt64(node.position), text: "\(node.nodeName) is taken away")
        if node.process != nil { crash(node, restartAfter: nil) }
        node.isRestartDue = false
        node.disk = MemoryFileSystem()
        node.store = .zero
        node.formerStore = nil
        node.rollback = nil
        node.claims = Claims()
        node.isTrusted = false
        node.hasLostDisk = false
        node.isFounder = false
        node.isFormer = false
        node.addressChanges = AddressChanges()
        node.membersToAsk = []
        node.member = .none
        // It may have been added again meanwhile.
        if let member = oracle.configuration?.members.first(where: { $0.nodeName == node.nodeName }) {
            coverage[.membersAdded] += 1
            node.member = member.id
            schedule(after: draw(1_000...300_000)) { [unowned self] in start(node) }
        }
    }
}

extension AddressChanges {
    init(from old: String, to new: String) {
        self.init([(try! HostPort.parse(old), try! HostPort.parse(new))])
    }
}
