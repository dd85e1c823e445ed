import NIOCore
import VikNode
import VikTestSupport
import VikTransport
import VikWire

/// Messages and connections.
extension Simulation {
    /// Nil if no node currently has that member id.
    func node(_ member: MemberID) -> SimulatedNode? {
        nodes.first { $0.member == member }
    }

    func send(_ message: Message, from process: SimulatedProcess, to member: MemberID) {
        let sender = process.node
        noteClaims(of: message, by: process, to: member)
        guard let receiver = node(member) else { return }
        if message.channel == .snapshot { return sendChunk(message, from: process, to: receiver) }
        // A message travels on a connection, which leads to one specific process.
        guard let target = process.connected[receiver.position] else { return }
        if isStuck(message, from: process, to: receiver) { return }
        var arrivals = network.arrivals(
            now: now, from: sender.position, to: receiver.position, on: message.channel, hostility, using: &random)
        // Real connections never duplicate messages. Raft tolerates duplicates, but forwarded writes do not.
        if case .forwardedWrite = message { arrivals = Array(arrivals.prefix(1)) }
        if arrivals.isEmpty { coverage[.messagesLost] += 1 }
        if arrivals.count > 1 { coverage[.messagesDuplicated] += 1 }
        let member = sender.member
        let store = sender.store
        for arrival in arrivals {
            schedule(after: arrival - now) { [unowned self] in
                deliver(message, from: sender, as: member, store, to: receiver, target)
            }
        }
    }

    /// A frame that is too large for its path holds up all later ones, until the connection times out.
    private func isStuck(_ message: Message, from process: SimulatedProcess, to receiver: SimulatedNode) -> Bool {
        guard message.channel == .bulk else { return false }
        if process.stuckAppendLinks.contains(receiver.position) { return true }
        guard network.sendersWithSmallMTU.contains(process.node.position), message.frameBytes > SimulatedNetwork.mtu
        else { return false }
        process.stuckAppendLinks.insert(receiver.position)
        // The transport's five seconds, scaled like the election timeouts.
        at(process, after: draw(1_000_000...1_100_000)) { [unowned self] in
            process.stuckAppendLinks.remove(receiver.position)
            arrive(.peer(.appendsTimedOut(receiver.member)), at: process)
            disconnect(process, from: receiver, after: 0)
        }
        return true
    }

    /// Chunks arrive in order and without loss until the connection breaks.
    private func sendChunk(_ message: Message, from process: SimulatedProcess, to receiver: SimulatedNode) {
        let position = receiver.position
        guard let link = process.snapshotLinks[position] else { return }
        if case .snapshotOffer = message { coverage[.snapshotsOffered] += 1 }
        if case .snapshotChunk(let chunk) = message {
            let key = ChunkKey(transfer: chunk.transfer, sequence: chunk.sequence)
            if !chunksSent.insert(key).inserted { coverage[.snapshotsResumed] += 1 }
        }
        var arrival = max(now + draw(hostility.delay), link.lastArrival + 1)
        if network.sendersWithSmallMTU.contains(process.node.position), message.frameBytes > SimulatedNetwork.mtu {
            arrival += 1_200_000
            at(process, after: 1_100_000) { [unowned self] in
                guard process.snapshotLinks[position]?.number == link.number else { return }
                arrive(.peer(.appendsTimedOut(receiver.member)), at: process)
                cutSnapshotLink(of: process, to: receiver)
            }
        }
        process.snapshotLinks[position]!.lastArrival = arrival
        let member = process.node.member
        let store = process.node.store
        schedule(after: arrival - now) { [unowned self] in
            guard process.snapshotLinks[position]?.number == link.number else { return }
            deliver(message, from: process.node, as: member, store, to: receiver, link.target)
        }
    }

    private func deliver(
        _ message: Message, from sender: SimulatedNode, as member: MemberID, _ store: StoreID,
        to receiver: SimulatedNode, _ target: Int
    ) {
        guard let process = receiver.process, process.number == target,
            network.carries(from: sender.position, to: receiver.position)
        else { return }
        trace.note(
            9, UInt64(sender.position), UInt64(receiver.position), message.term.rawValue,
            text: "\(sender.nodeName) -> \(receiver.nodeName): \(brief(message))")
        var received = message
        if profile.usesCodec {
            coverage[.codecRoundTrips] += 1
            guard let decoded = try? message.codecRoundTrip(), decoded == message else {
                return fail("the codec changes \(brief(message))")
            }
            received = decoded
        }
        let input = NodeInput.peer(.message(received, from: member, store: store))
        at(process, after: 0) { [unowned self] in arrive(input, at: process) }
    }

    private func brief(_ message: Message) -> String {
        if case .snapshotChunk(let chunk) = message {
            return "chunk \(chunk.sequence) of \(chunk.transfer % 1000), \(chunk.rawBytes) bytes"
        }
        if case .append(let request) = message {
            return "append term \(request.term) after \(request.previousIndex) of \(request.previousTerm), "
                + "\(request.entries.count) entries, commit \(request.commit)"
        }
        return "\(message)"
    }

    // MARK: Connections

    /// Periodically dials every peer that is not connected.
    func scheduleConnecting(_ process: SimulatedProcess, after delay: UInt64) {
        at(process, after: delay) { [unowned self] in
            for peer in nodes where peer !== process.node { dial(peer, from: process) }
            followSnapshotWishes(of: process)
            followAppendLinks(of: process)
            attendToAddresses(of: process)
            scheduleConnecting(process, after: draw(20_000...60_000))
        }
    }

    /// Opens or breaks a connection for entries some time after its link is healed or cut.
    private func followAppendLinks(of process: SimulatedProcess) {
        for peer in nodes where peer !== process.node && chance(30) {
            guard process.connected[peer.position] != nil else { continue }
            let isOpen = network.carriesAppends(from: process.node.position, to: peer.position)
            guard isOpen != process.appendLinks.contains(peer.position) else { continue }
            if isOpen { openAppendLink(of: process, to: peer) } else { cutAppendLink(of: process, to: peer) }
        }
    }

    private func openAppendLink(of process: SimulatedProcess, to peer: SimulatedNode) {
        process.appendLinks.insert(peer.position)
        arrive(.peer(.appendsOpened(peer.member)), at: process)
        guard let target = peer.process, target.number == process.connected[peer.position] else { return }
        var hello = process.hello(to: peer.member)
        hello.channel = .bulk
        arrive(.peer(.peerAccepted(hello)), at: target)
    }

    private func cutAppendLink(of process: SimulatedProcess, to peer: SimulatedNode) {
        // A connection that never opened cannot break.
        guard process.appendLinks.remove(peer.position) != nil else { return }
        arrive(.peer(.appendsCutOff(peer.member)), at: process)
    }

    /// The member that the process expects at an address that leads to `target`.
    private func dialled(by process: SimulatedProcess, at target: SimulatedProcess) -> MemberID? {
        let member = target.node.member
        if process.address(of: member).map(target.listens) == true { return member }
        return process.members(at: target.address).min()
    }

    private func dial(_ peer: SimulatedNode, from process: SimulatedProcess) {
        // A slow reply gives the former members time for an election.
        if process.node.isFormer, !peer.isFormer, now < process.successorRepliesAt { return }
        if process.connected[peer.position] == nil, let drill = drill(at: peer) {
            dial(drill, from: process)
        } else {
            connect(process, to: peer)
        }
        // A paused node or a cut link does not even refuse the connection.
        guard !process.untriedPeers.isEmpty, !peer.isPaused, network.connects(process.node.position, peer.position)
        else { return }
        for member in process.members(at: peer.process?.address ?? peer.address).sorted() {
            guard process.untriedPeers.remove(member) != nil, process.connected[peer.position] == nil else { continue }
            let link = PeerLinks(
                member: member, address: peer.address, nodeName: nil, outgoing: .failed(.refused, error: "refused"),
                incoming: .unexplained)
            arrive(.peer(.linksChanged([link])), at: process)
        }
    }

    private func connect(_ process: SimulatedProcess, to peer: SimulatedNode) {
        guard let target = peer.process, !peer.isPaused, process.connected[peer.position] == nil,
            network.connects(process.node.position, peer.position), let member = dialled(by: process, at: target)
        else { return }
        let acknowledged = process.shell.core.acknowledgedLog(of: member)
        let hello = process.hello(to: member)
        guard let answer = reply(to: hello, at: target) else { return }
        let decision = process.decide(on: answer, dialling: member, at: process.address(of: member)!)
        if case .close = decision, mustRetire(process, dialling: member, at: target) {
            fail("\(process.node.nodeName) does not retire for its successor")
        }
        // The acceptor has noted the call, even if the dialler closes.
        if case .close = decision, target.handshake(receiving: hello).decideAsAcceptor() == .accept {
            arrive(.peer(.peerAccepted(hello)), at: target)
        }
        guard decision == .accept else { return report(decision, on: answer, to: process, dialling: member) }
        if process.node.isFormer != peer.isFormer {
            fail("\(process.node.nodeName) talks to a member of another cluster")
        }
        trace.note(
            10, UInt64(process.node.position), UInt64(peer.position),
            text: "\(process.node.nodeName) reaches \(peer.nodeName)")
        process.connected[peer.position] = target.number
        process.untriedPeers.remove(member)
        arrive(.peer(.peerAccepted(hello)), at: target)
        arrive(.peer(.peerConnected(answer, at: target.address, acknowledged: acknowledged)), at: process)
        if network.carriesAppends(from: process.node.position, to: peer.position) {
            openAppendLink(of: process, to: peer)
        }
    }

    /// Nil if the connection closes without one.
    private func reply(to hello: Hello, at target: SimulatedProcess) -> Hello? {
        let handshake = target.handshake(receiving: hello)
        let decision = handshake.decideAsAcceptor()
        if handshake.isCallForLostMember { arrive(.peer(.claimed(hello)), at: target) }
        switch decision {
        case .reject(.predecessor, _), .reject(.otherCluster, _): coverage[.otherClustersRejected] += 1
        case .reject(.successor, _): arrive(.peer(.unknownToPeer(hello)), at: target)
        case .reject(.otherAddress, _):
            coverage[.addressesRejected] += 1
            arrive(.peer(.addressRejected(hello)), at: target)
        case .reject(.otherStore, _): coverage[.storesRejected] += 1
        case .reject(let rejection, _) where rejection.mayBeMember:
            arrive(.peer(.acquainted(hello)), at: target)
            if target.shell.mayBeNew(hello) {
                coverage[.acquaintances] += 1
                return nil
            }
            if target.shell.cluster == .zero { verifyOwnIdentity(target, after: hello) }
        default: break
        }
        guard let reply = handshake.reply(for: decision) else { return nil }
        var buffer = ByteBuffer()
        FrameEncoder.write(helloReply: reply, into: &buffer)
        let frame = try? FrameDecoder(mode: .helloReply).next(from: &buffer)
        if frame.flatMap({ try? Hello(from: $0) }) != reply { fail("the codec changes a hello") }
        return reply
    }

    /// Tells a node why its dial has led to no connection.
    func report(
        _ decision: Handshake.DiallerDecision, on reply: Hello, to process: SimulatedProcess, dialling member: MemberID
    ) {
        switch decision {
        case .accept, .close: break
        case .retire(let reason):
            checkAbstention(of: process, dialling: member)
            arrive(.peer(.foundSuccessor(cause: reason.description)), at: process)
        case .storeRejected: arrive(.peer(.storeRejected(reply)), at: process)
        case .unknownToPeer:
            coverage[.unknownToPeer] += 1
            arrive(.peer(.unknownToPeer(reply)), at: process)
            verifyOwnIdentity(process, after: reply)
        }
    }

    /// Closes connections to and from former peers, and to the old addresses of peers that have moved.
    func dropFormerPeers(of process: SimulatedProcess) {
        let moved = process.takeMovedPeers()
        for peer in nodes where moved.contains(peer.member) {
            if process.connected[peer.position] != nil { disconnect(process, from: peer, after: 0) }
            guard let other = peer.process, other.connected[process.node.position] == process.number,
                !process.shell.localHello(to: peer.member).admitsPeer(at: other.address)
            else { continue }
            disconnect(other, from: process.node, after: draw(0...5_000))
        }
        for peer in nodes where peer !== process.node && !process.knows(peer.member) {
            if process.connected[peer.position] != nil { disconnect(process, from: peer, after: 0) }
            guard let other = peer.process, other.connected[process.node.position] == process.number else { continue }
            disconnect(other, from: process.node, after: draw(0...5_000))
        }
    }

    /// Breaks the connection from `process` to `peer` after a detection delay.
    func disconnect(_ process: SimulatedProcess, from peer: SimulatedNode, after delay: UInt64) {
        let number = process.connected[peer.position]
        at(process, after: delay) { [unowned self] in
            guard let number, process.connected[peer.position] == number else { return }
            process.connected[peer.position] = nil
            cutAppendLink(of: process, to: peer)
            cutSnapshotLink(of: process, to: peer)
            trace.note(
                11, UInt64(process.node.position), UInt64(peer.position),
                text: "\(process.node.nodeName) loses \(peer.nodeName)")
            arrive(.peer(.peerDisconnected(peer.member)), at: process)
        }
    }

    /// Opens and closes snapshot connections as the node requests.
    func followSnapshotWishes(of process: SimulatedProcess) {
        for peer in nodes where peer !== process.node {
            let isWanted = process.snapshotReceivers.contains(peer.member)
            if !isWanted { process.snapshotLinks[peer.position] = nil }
            if isWanted, process.snapshotLinks[peer.position] == nil, let target = peer.process, !peer.isPaused,
                process.connected[peer.position] == target.number,
                network.connects(process.node.position, peer.position)
            {
                nextLinkNumber += 1
                process.snapshotLinks[peer.position] = (target.number, nextLinkNumber, now)
                arrive(.peer(.snapshotConnected(peer.member)), at: process)
            }
        }
    }

    /// Breaks a process's snapshot connections; it then redials.
    func cutSnapshotLinks(of process: SimulatedProcess) {
        for position in process.snapshotLinks.keys.sorted() { cutSnapshotLink(of: process, to: nodes[position]) }
    }

    func cutSnapshotLink(of process: SimulatedProcess, to peer: SimulatedNode) {
        guard process.snapshotLinks.removeValue(forKey: peer.position) != nil else { return }
        coverage[.snapshotLinksCut] += 1
        trace.note(
            15, UInt64(process.node.position), UInt64(peer.position),
            text: "\(process.node.nodeName)'s snapshot connection to \(peer.nodeName) breaks")
        arrive(.peer(.snapshotDisconnected(peer.member)), at: process)
    }

    /// A cut link is detected after a delay, or not at all before it heals.
    func noticeCuts() {
        for node in nodes {
            guard let process = node.process else { continue }
            for peer in nodes where peer !== node && !network.connects(node.position, peer.position) && chance(50) {
                disconnect(process, from: peer, after: draw(0...1_000_000))
            }
        }
    }
}
