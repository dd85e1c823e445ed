import VikDB
import VikNode
import VikPlatform
import VikTestSupport
import VikWire

/// Members that move, and their clones (invariant 57).
extension Simulation {
    package enum Move: CaseIterable {
        /// The new address is another of the machine's own.
        case sameMachine
        /// The same, and it leads to the process at once, as a second name does.
        case alias
        /// The operator brings the node to its new machine, with `-new-addresses`.
        case otherMachine
        /// The operator forgets that until the faults have ended.
        case unfinished
    }

    /// Much longer than a node needs to find an address by itself.
    private static let operatorPatience: UInt64 = 2_000_000

    // MARK: Moves

    /// Some voter is given a new address, often while another is down for a long time.
    func moveMember() {
        guard let configuration = oracle.configuration, let leader = leaderPosition else { return }
        let voters = voters(of: configuration).nodes.shuffled(using: &random)
        let moving = voters[0]
        if chance(70), let away = voters.first(where: { $0.position != leader && $0.process != nil }) {
            crash(away, restartAfter: draw(3_000_000...8_000_000))
        }
        move(moving, Move.allCases.randomElement(using: &random)!, askedAt: leader)
    }

    /// - Returns: the new address.
    @discardableResult
    package func move(_ node: SimulatedNode, _ kind: Move, askedAt leader: Int) -> String {
        nextPort += 1
        let address = "\(node.nodeName):\(nextPort)"
        trace.note(21, UInt64(node.position), text: "\(node.nodeName) is to move to \(address): \(kind)")
        if kind == .sameMachine || kind == .alias { node.localAddresses.insert(address) }
        if kind == .alias { node.aliases.insert(address) }
        ask(.setMember(nodeName: node.nodeName, address: address, becomesVoter: true), at: leader)
        if kind == .otherMachine { awaitMove(of: node, to: address, attempts: 30) }
        return address
    }

    private func awaitMove(of node: SimulatedNode, to address: String, attempts: Int) {
        schedule(after: 50_000) { [unowned self] in
            guard attempts > 0, !node.isFormer else { return }
            guard oracle.configuration?.member(node.member)?.address == address, let process = node.process,
                node.original == nil
            else { return awaitMove(of: node, to: address, attempts: attempts - 1) }
            restart(process, with: [node.member: address])
        }
    }

    /// Restarts a node with `-new-addresses`, which then stays among its flags.
    private func restart(_ process: SimulatedProcess, with addresses: [MemberID: String]) {
        let node = process.node
        let core = process.shell.core
        let known = [core.configuration, core.committedConfiguration?.configuration].flatMap { $0?.members ?? [] }
        // An empty log does not name the node itself.
        let own = known.isEmpty ? [Member(id: node.member, store: .zero, address: process.address, nodeName: "")] : []
        let changes = (known + own + process.shell.knownPeers).compactMap { member -> (HostPort, HostPort)? in
            guard let new = addresses[member.id], !addresses.values.contains(member.address) else { return nil }
            return (try! HostPort.parse(member.address), try! HostPort.parse(new))
        }
        node.addressChanges = AddressChanges(changes)
        // The operator of a founder without data replaces -cluster with -join.
        if core.storeState != .entries { node.isFounder = false }
        if addresses[node.member] != process.address { coverage[.membersMoved] += 1 }
        trace.note(21, UInt64(node.position), text: "\(node.nodeName) restarts with -new-addresses \(changes)")
        crash(node, restartAfter: draw(10_000...300_000))
    }

    /// Starts a stopped node with `-new-addresses`.
    package func start(_ node: SimulatedNode, changing old: String, to new: String) {
        node.addressChanges = AddressChanges([(try! HostPort.parse(old), try! HostPort.parse(new))])
        start(node)
    }

    /// Delivers a node's question for addresses, and restarts it if it has learned of a new one on its machine.
    func followAddresses(of process: SimulatedProcess) {
        let node = process.node
        if let (request, addresses) = process.takeQuestion() {
            for target in listeners(at: addresses, from: node) {
                at(target, after: draw(hostility.delay)) { [unowned self] in
                    guard let reply = target.shell.addressReply(to: request) else { return }
                    coverage[.addressReplies] += 1
                    at(process, after: draw(hostility.delay)) { [unowned self] in
                        arrive(.peer(.addresses(reply)), at: process)
                    }
                }
            }
        }
        guard let move = process.shell.ownMove, !process.isRestarting, node.original == nil,
            node.localAddresses.contains(move.address.description) || move.address.description == node.address
        else { return }
        process.isRestarting = true
        at(process, after: draw(1_000...50_000)) { [unowned self] in
            coverage[.restartsAtNewAddress] += 1
            coverage[.membersMoved] += 1
            node.restart = StartPlanner.Restart(move: move)
            end(process, keep: .all, restartAfter: draw(1_000...10_000))
        }
    }

    /// Once the faults have ended, the operator does what a node's log advises. That is needed only if the node is at
    /// the wrong machine, or none of the addresses that it knows leads to a member that could tell it more.
    func attendToAddresses(of process: SimulatedProcess) {
        guard !isFaulty, hasOperator, !process.node.isFormer, let members = oracle.configuration?.members,
            let own = members.first(where: { $0.id == process.node.member })
        else { return }
        let hasWrongPeer = members.contains { member in
            process.address(of: member.id).map { $0 != member.address } ?? false
        }
        guard own.address != process.address || hasWrongPeer else {
            process.misplacedSince = nil
            return
        }
        let canLearn = listeners(at: process.shell.addressesToAsk, from: process.node).contains {
            $0.node.isFormer == false && $0.shell.core.committedConfiguration?.index == oracle.configurationIndex
        }
        let canArrive = own.address == process.address || process.node.localAddresses.contains(own.address)
        guard !canLearn || !canArrive || process.shell.core.storeState != .entries else { return }
        let since = process.misplacedSince ?? now
        process.misplacedSince = since
        guard now > since + Self.operatorPatience else { return }
        coverage[.addressesCorrected] += 1
        restart(process, with: Dictionary(uniqueKeysWithValues: members.map { ($0.id, $0.address) }))
    }

    // MARK: Clones

    /// A copy of a founder's disk runs at another address, beside its original or in its place. Every node knows the
    /// founders, whereas one that has not heard of an added member cannot tell it from its clone.
    func cloneMember(_ node: SimulatedNode) {
        guard let process = node.process, node.member.isFounder, node.isTrusted, !node.isFormer, node.rollback == nil,
            node.original == nil
        else { return }
        guard chance(50) else { return dialAsClone(of: process, attempts: 20) }
        crash(node, restartAfter: nil)
        startClone(of: node)
        guard let clone = node.process else { return }
        at(clone, after: draw(300_000...3_000_000)) { [unowned self] in crash(node, restartAfter: 10_000) }
    }

    private func dialAsClone(of process: SimulatedProcess, attempts: Int) {
        at(process, after: draw(20_000...60_000)) { [unowned self] in
            for target in nodes.compactMap(\.process) where target !== process && !target.node.isPaused {
                var hello = process.hello(to: target.node.member)
                hello.sender.address = "clone:1"
                let isKnown = target.shell.knownPeers.contains { $0.id == hello.member }
                switch target.handshake(receiving: hello).decideAsAcceptor() {
                case .accept where isKnown: fail("\(target.node.nodeName) accepts a clone of \(hello.nodeName)")
                case .reject(.otherAddress, _):
                    coverage[.clonesBesideOriginals] += 1
                    arrive(.peer(.addressRejected(hello)), at: target)
                default: break
                }
            }
            if attempts > 0, isFaulty { dialAsClone(of: process, attempts: attempts - 1) }
        }
    }

    /// Runs a copy of a stopped node at another address, with `-new-addresses`. The original is back when that ends.
    package func startClone(of node: SimulatedNode) {
        guard
            let stored = try? OpenedNode.open(
                logDirectory: SimulatedNode.logDirectory, tableDirectory: SimulatedNode.tableDirectory,
                fileSystem: node.disk.copy(), logOptions: profile.logOptions, engineOptions: profile.engineOptions
            ).state.configurations,
            // The only voter needs nobody's consent.
            stored.allSatisfy({ $0.configuration.voterCount > 1 }),
            let address = stored.last?.configuration.member(node.member)?.address
        else { return scheduleStart(of: node, after: 10_000) }
        coverage[.clones] += 1
        trace.note(25, UInt64(node.position), text: "a clone of \(node.nodeName) starts")
        node.original = (ShelvedStore(disk: node.disk, store: node.store, claims: node.claims), node.addressChanges)
        node.disk = node.disk.copy()
        start(node, changing: address, to: "clone:\(node.position + 1)")
        if node.process == nil { restoreOriginal(of: node) }
    }

    func restoreOriginal(of node: SimulatedNode) {
        guard let original = node.original.take() else { return }
        node.disk = original.store.disk
        node.claims = original.store.claims
        node.addressChanges = original.changes
    }
}
