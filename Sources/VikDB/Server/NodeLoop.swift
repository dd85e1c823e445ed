import NIOCore
import VikNode
import VikPlatform
import VikService
import VikTransport
import VikWire

/// Drives a ``NodeShell`` and its transport on one event loop: feeds inputs and ticks to the shell, and calls
/// ``NodeShell/pump()`` once after each burst. Bound to that loop.
final class NodeLoop: TransportDelegate, NIOScheduledCallbackHandler {
    private static let certificateCheckInterval: TimeAmount = .seconds(1)

    private let eventLoop: any EventLoop
    private let inbox: LoopInbox
    let shell: NodeShell
    private let sender: TransportSender
    private let board: StatusBoard
    private var ticks: TickSchedule
    private var timer: NIOScheduledCallback?
    private var drained: [NodeInput] = []
    private var isPumpScheduled = false
    private var publishedWireBytes: UInt64 = 0
    private var publishedPlainPeers: Set<MemberID> = []
    private let certificates: CertificatesInUse
    private var nextCertificateCheck: NIODeadline = .distantPast
    /// Fulfilled when the shell is closed or has failed.
    private let ended: EventLoopPromise<StorageError?>
    private var hasEnded = false
    private var isClosed = false
    private let identityCheck: IdentityQuery?
    /// Answers other members' questions about this node; returns nil for any other subject.
    var describe: (PeerRequest.Subject) -> ByteBuffer? = { _ in nil }
    /// Responses cached since the timer last fired, so that a flood of questions cannot overload this loop.
    private var descriptions: [(subject: PeerRequest.Subject, text: ByteBuffer)] = []

    init(
        eventLoop: any EventLoop, inbox: LoopInbox, shell: NodeShell, sender: TransportSender, board: StatusBoard,
        ended: EventLoopPromise<StorageError?>, identityCheck: IdentityQuery?, certificates: CertificatesInUse,
        tick: TimeAmount
    ) {
        ticks = TickSchedule(length: tick, at: eventLoop.now)
        self.eventLoop = eventLoop
        self.inbox = inbox
        self.shell = shell
        self.sender = sender
        self.board = board
        self.ended = ended
        self.identityCheck = identityCheck
        self.certificates = certificates
    }

    func start() {
        board.ticked()
        ticks.restart(at: eventLoop.now, ticks: 1)
        setTimer()
        reportLinks()
        publishWarnings()
        pump()
    }

    private func setTimer() {
        timer?.cancel()
        // This fails only once the loop has shut down.
        timer = try? eventLoop.assumeIsolated().scheduleCallback(at: ticks.deadline, handler: self)
    }

    func handleScheduledCallback(eventLoop: some EventLoop) {
        // A timer that is already due cannot be cancelled, so this may not be the newest one. Setting the next timer
        // cancels that, or two would run from then on.
        guard !isClosed else { return }
        guard eventLoop.now >= ticks.deadline else { return setTimer() }
        sender.transport?.endUntrustedConnections()
        for _ in 0..<ticks.remaining { shell.handle(.tick) }
        ticks.restart(at: eventLoop.now, ticks: 1)
        reportLinks()
        pump()
        if let move = shell.ownMove { identityCheck?.follow(move) }
        descriptions.removeAll()
        publishPlainPeers()
        publishWarnings()
        ticks.restart(at: eventLoop.now, ticks: shell.ticksUntilDue)
        setTimer()
        // Comes last, because a tick that hangs must not count.
        board.ticked()
    }

    private func handle(_ input: NodeInput) {
        catchUp()
        shell.handle(input)
    }

    /// Delivers the ticks that an idle node has slept through.
    private func catchUp() {
        guard ticks.remaining > 1 else { return }
        for _ in 0..<ticks.takePassed(at: eventLoop.now) { shell.handle(.tick) }
    }

    /// Handles inputs from other threads.
    func drain() {
        inbox.takeAll(into: &drained)
        for input in drained { handle(input) }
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
        if ticks.remaining > 1, ticks.shorten(to: shell.ticksUntilDue), !isClosed { setTimer() }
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

    private func reportLinks() {
        if let links = sender.transport?.takeLinkChanges() { shell.handle(.peer(.linksChanged(links))) }
    }

    private func publishWarnings() {
        guard eventLoop.now >= nextCertificateCheck else { return }
        nextCertificateCheck = eventLoop.now + Self.certificateCheckInterval
        let warnings = certificates.warnings(at: Int(clamping: WallClock.now.seconds))
        board.update { $0.warnings = warnings }
    }

    /// Responds to all pending requests, and accepts no new ones.
    func stopWaiting() {
        guard !hasEnded else { return }
        handle(.stop)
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
        isClosed = true
        timer?.cancel()
        timer = nil
        identityCheck?.stop()
        inbox.disconnect()
        return sender.transport?.close() ?? eventLoop.makeSucceededVoidFuture()
    }

    // MARK: TransportDelegate

    func transportReceived(_ message: Message, from peer: Hello) {
        if case .peerRequest(let request) = message, let text = description(request.subject) {
            return sender.send(.peerReply(PeerReply(id: request.id, .text(text))), to: peer.member)
        }
        handle(.peer(.message(message, from: peer.member, store: peer.store)))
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

    func transportConnected(_ peer: Hello, at address: String, _ channel: PeerChannel, acknowledged: AcknowledgedLog?) {
        handle(
            channel == .snapshot
                ? .peer(.snapshotConnected(peer.member))
                : .peer(.peerConnected(peer, at: address, acknowledged: acknowledged)))
        if channel == .bulk { handle(.peer(.appendsOpened(peer.member))) }
        schedulePump()
    }

    func transportDisconnected(_ member: MemberID, _ channel: PeerChannel, because reason: CloseReason) {
        handle(channel == .snapshot ? .peer(.snapshotDisconnected(member)) : .peer(.peerDisconnected(member)))
        if channel == .bulk { handle(.peer(.appendsCutOff(member))) }
        if channel != .control, reason == .unacknowledged { handle(.peer(.appendsTimedOut(member))) }
        schedulePump()
    }

    func transportAccepted(_ peer: Hello) {
        handle(.peer(.peerAccepted(peer)))
    }

    func transportAcquainted(_ stranger: Hello) -> Bool {
        let mayBeNew = shell.mayBeNew(stranger)
        handle(.peer(.acquainted(stranger)))
        schedulePump()
        if !mayBeNew, shell.cluster == .zero { verifyOwnIdentity(from: stranger) }
        return mayBeNew
    }

    func transportIsUnknown(to peer: Hello) {
        handle(.peer(.unknownToPeer(peer)))
        verifyOwnIdentity(from: peer)
        schedulePump()
    }

    /// A member of a cluster does not know this node, or knows it although its store is empty.
    private func verifyOwnIdentity(from member: Hello) {
        let members = shell.knownPeers.map(\.address) + [member.address]
        identityCheck?.start(asking: members.compactMap { try? HostPort.parse($0) }) { [unowned self] in
            IdentityQuery.Affiliation(cluster: shell.cluster, hasEntries: shell.core.storeState == .entries)
        }
    }

    func transportIsRejected(by peer: Hello) {
        handle(.peer(.storeRejected(peer)))
        schedulePump()
    }

    func transportRejectedAddress(of caller: Hello) {
        handle(.peer(.addressRejected(caller)))
        schedulePump()
    }

    func transportIsClaimed(by caller: Hello) {
        handle(.peer(.claimed(caller)))
        schedulePump()
    }

    func transportReceived(_ addresses: AddressReply) {
        handle(.peer(.addresses(addresses)))
        schedulePump()
    }

    func addressReply(to request: AddressRequest) -> AddressReply? { shell.addressReply(to: request) }

    func transportFoundSuccessor(cause: String) {
        handle(.peer(.foundSuccessor(cause: cause)))
        schedulePump()
    }

    func storeRejection(of peer: Hello) -> String? { shell.storeRejection(of: peer) }

    func isOnRecord(_ peer: Hello) -> Bool { shell.core.isOnRecord(peer.store, of: peer.member) }

    func acknowledgedLog(of member: MemberID) -> AcknowledgedLog? { shell.core.acknowledgedLog(of: member) }

    func joinReply(to request: JoinRequest, _ answer: @escaping (JoinReply?) -> Void) {
        catchUp()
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

    func askForAddresses(_ request: AddressRequest, at addresses: [String]) {
        transport?.askForAddresses(request, at: addresses.compactMap { try? HostPort.parse($0) })
    }

    func openSnapshotConnection(to member: MemberID) {
        transport?.openSnapshotConnection(to: member)
    }

    func closeSnapshotConnection(to member: MemberID) {
        transport?.closeSnapshotConnection(to: member)
    }

    func reject(_ member: MemberID, reason: String) {
        transport?.reject(member, reason: reason)
    }

    func flush() {
        transport?.flush()
    }
}

/// When a node's ticks are due. An idle node sleeps through several, because waking up costs more than a tick does.
/// Those that have passed are delivered before the next input, so a timeout never ends early. The node wakes up on time
/// for heartbeats and elections; other timeouts may be noticed as late as the end of the sleep.
///
/// A late timer is not made up for, so a freeze of the process counts as one sleep at most.
package struct TickSchedule {
    private let length: TimeAmount
    private var lastTick: NIODeadline
    /// The ticks up to and including the one at ``deadline``.
    package private(set) var remaining = 1

    package init(length: TimeAmount, at now: NIODeadline) {
        self.length = length
        lastTick = now
    }

    package var deadline: NIODeadline { lastTick + length * remaining }

    /// Returns the number of ticks that have passed. The one at the deadline is left to the timer.
    package mutating func takePassed(at now: NIODeadline) -> Int {
        let passed = min(remaining - 1, Int((now - lastTick).nanoseconds / length.nanoseconds))
        remaining -= passed
        lastTick = lastTick + length * passed
        return passed
    }

    /// Brings the deadline forward if it is more than `ticks` away.
    ///
    /// - Returns: whether it did.
    package mutating func shorten(to ticks: Int) -> Bool {
        guard ticks < remaining else { return false }
        remaining = ticks
        return true
    }

    /// Called after the ticks up to the deadline were delivered.
    package mutating func restart(at now: NIODeadline, ticks: Int) {
        lastTick = now
        remaining = ticks
    }
}
