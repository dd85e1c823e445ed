import NIOCore
import VikWire

/// Drives a ``NodeShell`` and its transport on one event loop: feeds inputs and ticks to the shell, and calls
/// ``NodeShell/pump()`` once after each burst. Bound to that loop.
final class NodeLoop: TransportDelegate {
    private let eventLoop: any EventLoop
    private let inbox: LoopInbox
    let shell: NodeShell
    private let sender: TransportSender
    private let board: StatusBoard
    private var ticker: RepeatedTask?
    private var drained: [NodeInput] = []
    private var isPumpScheduled = false
    private var publishedWireBytes: UInt64 = 0
    private var publishedPlainPeers: Set<MemberID> = []
    /// Fulfilled when the shell is closed or has failed.
    private let ended: EventLoopPromise<StorageError?>
    private var hasEnded = false
    private let identityCheck: IdentityCheck?
    /// Answers other members' questions about this node; returns nil for any other subject.
    var describe: (PeerRequest.Subject) -> ByteBuffer? = { _ in nil }
    /// Responses cached since the last tick, so that a flood of questions cannot overload this loop.
    private var descriptions: [(subject: PeerRequest.Subject, text: ByteBuffer)] = []

    init(
        eventLoop: any EventLoop, inbox: LoopInbox, shell: NodeShell, sender: TransportSender, board: StatusBoard,
        ended: EventLoopPromise<StorageError?>, identityCheck: IdentityCheck?
    ) {
        self.eventLoop = eventLoop
        self.inbox = inbox
        self.shell = shell
        self.sender = sender
        self.board = board
        self.ended = ended
        self.identityCheck = identityCheck
    }

    func start(tick: TimeAmount) {
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        board.ticked()
        ticker = eventLoop.scheduleRepeatedTask(initialDelay: tick, delay: tick) { _ in bound.value.tick() }
        pump()
    }

    private func tick() {
        sender.transport?.endUntrustedConnections()
        shell.handle(.tick)
        pump()
        descriptions.removeAll()
        publishPlainPeers()
        // Comes last, because a tick that hangs must not count.
        board.ticked()
    }

    /// Handles inputs from other threads.
    func drain() {
        inbox.takeAll(into: &drained)
        for input in drained { shell.handle(input) }
        drained.removeAll(keepingCapacity: true)
        pump()
    }

    /// Everything that arrives in this turn of the loop shares one pump.
    private func schedulePump() {
        guard !isPumpScheduled else { return }
        isPumpScheduled = true
        eventLoop.assumeIsolated().execute { [self] in
            isPumpScheduled = false
            pump()
        }
    }

    private func pump() {
        shell.pump()
        publishWireBytes()
        if !hasEnded, shell.isClosed || shell.failure != nil {
            hasEnded = true
            ended.succeed(shell.failure)
        }
    }

    /// Counts a write's appends before the response is sent, because a measurement may end with that response.
    private func publishWireBytes() {
        let wireBytes = sender.transport?.bytesSent ?? 0
        guard wireBytes != publishedWireBytes else { return }
        publishedWireBytes = wireBytes
        board.count { $0.wireBytes = wireBytes }
    }

    private func publishPlainPeers() {
        let plainPeers = sender.transport?.plainPeers ?? []
        guard plainPeers != publishedPlainPeers else { return }
        publishedPlainPeers = plainPeers
        board.update { $0.plainPeers = plainPeers }
    }

    /// Responds to all pending requests, and accepts no new ones.
    func stopWaiting() {
        guard !hasEnded else { return }
        shell.handle(.stop)
        shell.abandonEverything()
        pump()
    }

    /// Ends a stop that does not finish: answers all requests in flight with an unknown outcome.
    func giveUp() {
        guard !hasEnded else { return }
        hasEnded = true
        shell.abandonEverything()
        shell.pump()
        ended.succeed(nil)
    }

    func close() -> EventLoopFuture<Void> {
        ticker?.cancel()
        ticker = nil
        identityCheck?.stop()
        return sender.transport?.close() ?? eventLoop.makeSucceededVoidFuture()
    }

    // MARK: TransportDelegate

    func transportReceived(_ message: Message, from peer: Hello) {
        if case .peerRequest(let request) = message, let text = description(request.subject) {
            return sender.send(.peerReply(PeerReply(id: request.id, .text(text))), to: peer.member)
        }
        shell.handle(.message(message, from: peer.member, store: peer.store))
    }

    private func description(_ subject: PeerRequest.Subject) -> ByteBuffer? {
        if let known = descriptions.first(where: { $0.subject == subject }) { return known.text }
        guard let text = describe(subject) else { return nil }
        descriptions.append((subject, text))
        return text
    }

    func transportReadComplete() {
        schedulePump()
    }

    func transportConnected(_ peer: Hello, _ channel: PeerChannel, acknowledged: AcknowledgedLog?) {
        shell.handle(
            channel == .snapshot
                ? .snapshotConnected(peer.member) : .peerConnected(peer, acknowledged: acknowledged))
        if channel == .bulk { shell.handle(.appendsOpened(peer.member)) }
        schedulePump()
    }

    func transportDisconnected(_ member: MemberID, _ channel: PeerChannel) {
        shell.handle(channel == .snapshot ? .snapshotDisconnected(member) : .peerDisconnected(member))
        if channel == .bulk { shell.handle(.appendsCutOff(member)) }
        schedulePump()
    }

    func transportAccepted(_ peer: Hello) {
        shell.handle(.peerAccepted(peer))
    }

    func transportAcquainted(_ stranger: Hello) -> Bool {
        let mayBeNew = shell.mayBeNew(stranger)
        shell.handle(.acquainted(stranger))
        schedulePump()
        if !mayBeNew, shell.cluster == .zero { findOutWhoThisIs(from: stranger) }
        return mayBeNew
    }

    func transportIsUnknown(to peer: Hello) {
        shell.handle(.unknownToPeer(peer))
        findOutWhoThisIs(from: peer)
        schedulePump()
    }

    /// A member of a cluster does not know this node, or knows it although its store is empty.
    private func findOutWhoThisIs(from member: Hello) {
        let members = shell.knownPeers.map(\.address) + [member.address]
        identityCheck?.start(asking: members.compactMap { try? HostPort.parse($0) }) { [unowned self] in shell.cluster }
    }

    func transportIsRefused(by peer: Hello) {
        shell.handle(.storeRefused(peer))
        schedulePump()
    }

    func storeRefusal(of peer: Hello) -> String? { shell.storeRefusal(of: peer) }

    func isOnRecord(_ peer: Hello) -> Bool { shell.core.isOnRecord(peer.store, of: peer.member) }

    func acknowledgedLog(of member: MemberID) -> AcknowledgedLog? { shell.core.acknowledgedLog(of: member) }

    func joinReply(to request: JoinRequest, _ answer: @escaping (JoinReply?) -> Void) {
        shell.handle(request, answer)
        schedulePump()
    }

    func localHello(to member: MemberID) -> LocalHello { shell.localHello(to: member) }
}

/// The shell's ``PeerSender``: forwards to the transport, which a single node does not have. Bound to the node's loop.
final class TransportSender: PeerSender {
    var transport: PeerTransport?

    func send(_ message: Message, to member: MemberID) {
        transport?.send(message, to: member)
    }

    func setPeers(_ members: [Member]) {
        transport?.setPeers(OwnMember.peers(members))
    }

    func openSnapshotConnection(to member: MemberID) {
        transport?.openSnapshotConnection(to: member)
    }

    func closeSnapshotConnection(to member: MemberID) {
        transport?.closeSnapshotConnection(to: member)
    }

    func refuse(_ member: MemberID, reason: String) {
        transport?.refuse(member, reason: reason)
    }

    func flush() {
        transport?.flush()
    }
}
