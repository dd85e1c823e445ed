import VikDB
import VikNode
import VikPlatform
import VikWire

/// How nodes find out who they are: by the ``StartPlanner``, and from the replies of running members.
extension Simulation {
    /// The node's flags. Its operator keeps `-join` up to date.
    func flags(of node: SimulatedNode) -> NodeSettings.Replication {
        func parse(_ addresses: [String]) -> [HostPort] { addresses.map { try! HostPort.parse($0) } }
        let own = try! HostPort.parse(node.address)
        // Once the cluster exists, the operator removes the flag.
        let absent = oracle.committedIndex > 0 ? [] : profile.founders[node.position]?.without ?? []
        let bootstrapWithout = parse(absent.map { nodes[$0].address })
        let start: NodeSettings.Start
        if node.isFounder, !node.isInstalled {
            var founders = NodeSettings.Founders(
                cluster: parse(node.listedFounders ?? cluster), port: own.port, advertised: own)
            founders.bootstrapWithout = bootstrapWithout
            start = .bootstrap(founders)
        } else {
            let members = oracle.configuration?.members.map(\.address) ?? cluster
            var join = NodeSettings.Join(members: parse(members), port: own.port, advertised: own)
            if node.isFounder { join.bootstrapWithout = bootstrapWithout }
            start = .joining(join)
        }
        var flags = NodeSettings.Replication(nodeName: node.nodeName, start: start)
        flags.addressChanges = node.addressChanges
        return flags
    }

    /// Nil if the node must first ask. It then starts again once it has the reply.
    func identify(_ node: SimulatedNode, store: StoreID, _ recovered: OpenedNode) throws(StorageError) -> OwnMember? {
        var planner = StartPlanner(flags(of: node), store: store, recovered)
        planner.founders = try readFoundersFile(of: node, hasEntries: recovered.state.lastIndex > 0)
        planner.restart = node.restart
        if node.hasJoinTimedOut { planner.noteTimeout() }
        node.hasJoinTimedOut = false
        do throws(StartError) {
            switch try planner.plan(reply: node.joinReply.take()) {
            case .standalone:
                fail("\(node.nodeName) starts without its cluster")
                return nil
            case .found(let own), .resume(let own):
                node.restart = StartPlanner.Restart()
                if own.id == node.member { return own }
                // It was added again before the operator has taken its disk away.
                if removed.contains(node.member) { return nil }
                // Its log ends before it was added again under its name. The members send it back to ask.
                guard !node.member.isFounder, recovered.state.lastIndex.rawValue < node.member.rawValue else {
                    fail("\(node.nodeName) takes itself for member \(own.id), but is \(node.member)")
                    return nil
                }
                node.restart = StartPlanner.Restart(membersToAsk: own.contacts)
            case .ask(let question):
                trace.note(24, UInt64(node.position), text: "\(node.nodeName) asks who it is")
                node.startAttempt += 1
                join(node, store: store, asking: question.members, attempt: node.startAttempt)
                if question.timeout != nil { timeOutJoin(of: node, store: store, attempt: node.startAttempt) }
                return nil
            }
        } catch {
            fail("\(node.nodeName) does not start: \(error)")
            return nil
        }
        return try identify(node, store: store, recovered)
    }

    /// The wait is short at times, because a node must be safe even if it gives up on a cluster that works.
    private func timeOutJoin(of node: SimulatedNode, store: StoreID, attempt: Int) {
        schedule(after: draw(0...600_000)) { [unowned self] in
            guard node.process == nil, node.startAttempt == attempt, node.store == store else { return }
            node.startAttempt += 1
            node.hasJoinTimedOut = true
            start(node)
        }
    }

    private func join(_ node: SimulatedNode, store: StoreID, asking members: [HostPort], attempt: Int) {
        let isWaiting = { node.process == nil && node.startAttempt == attempt && node.store == store }
        askIdentity(of: node, store: store, at: members) { [unowned self] reply in
            // The operator gives a machine that was added again an empty disk first.
            guard isWaiting(), reply.id == node.member else { return }
            coverage[.joinReplies] += 1
            node.startAttempt += 1
            node.joinReply = reply
            start(node)
        }
        schedule(after: draw(20_000...60_000)) { [unowned self] in
            guard isWaiting() else { return }
            var current: [HostPort] = []
            judging(node) { current = (oracle.configuration?.members ?? []).map { try! HostPort.parse($0.address) } }
            join(node, store: store, asking: current, attempt: attempt)
        }
    }

    /// Sends a JoinRequest to whoever listens at these addresses.
    private func askIdentity(
        of node: SimulatedNode, store: StoreID, at members: [HostPort], _ replied: @escaping (JoinedMember) -> Void
    ) {
        for target in listeners(at: members.map(\.description), from: node) where target.node.isFormer == node.isFormer
        {
            at(target, after: draw(hostility.delay)) { [unowned self] in
                target.shell.handle(JoinRequest(store: store, nodeName: node.nodeName)) { [unowned self] reply in
                    guard case .member(let id, let configuration)? = reply else { return }
                    schedule(after: draw(hostility.delay)) {
                        replied(JoinedMember(id: id, configuration: configuration))
                    }
                }
                scheduleTurn(of: target)
            }
        }
    }

    /// The processes that a node reaches by dialling these addresses.
    func listeners(at addresses: [String], from node: SimulatedNode) -> [SimulatedProcess] {
        nodes.compactMap(\.process).filter { target in
            target.node !== node && addresses.contains(where: target.listens)
                && network.connects(node.position, target.node.position)
        }
    }

    /// A member does not know this node, or knows it although its store is empty. So the node asks for its identity.
    func verifyOwnIdentity(_ process: SimulatedProcess, after hello: Hello) {
        let node = process.node
        guard !node.isFormer, now >= process.checksIdentityFrom else { return }
        process.checksIdentityFrom = now + 100_000
        let known = (process.shell.knownPeers.map(\.address) + [hello.address]).map { try! HostPort.parse($0) }
        let members = process.own.contacts + known
        askIdentity(of: node, store: node.store, at: members) { [unowned self] reply in
            at(process, after: 0) { [unowned self] in
                let verdict = StartPlanner.judge(
                    reply, as: process.identity, keepsAddress: process.own.keepsAddress, cluster: process.shell.cluster,
                    hasEntries: process.shell.core.storeState == .entries)
                guard verdict != .carryOn, reply.id == node.member else { return }
                // The operator of a founder that has moved replaces -cluster with -join, as the manual says.
                if case .isElsewhere = verdict { node.isFounder = false }
                node.restart = StartPlanner.Restart(membersToAsk: members)
                crash(node, restartAfter: draw(1_000...10_000))
            }
        }
    }
}
