import VikPlatform
import VikService
import VikStorage
import VikWire

/// The snapshots that this leader is sending, one to each member that needs entries which the log no longer holds.
struct OutgoingSnapshots {
    private var senders: [MemberID: SnapshotSender] = [:]
    /// Members that have received a snapshot and not caught up since.
    private var repetitions = SnapshotRepetitions()
    /// For transfer ids.
    private var random: SplitMix64
    private let options: NodeOptions
    private let lanes: NodeLanes
    private let events: NodeEvents
    private let board: StatusBoard
    private unowned let peers: any PeerSender

    init(
        options: NodeOptions, lanes: NodeLanes, events: NodeEvents, board: StatusBoard, peers: any PeerSender,
        seed: UInt64
    ) {
        self.options = options
        self.lanes = lanes
        self.events = events
        self.board = board
        self.peers = peers
        random = SplitMix64(seed: seed)
    }

    private var sendersInOrder: [SnapshotSender] { senders.values.sorted { $0.member < $1.member } }

    var isEmpty: Bool { senders.isEmpty }

    /// The progress of the snapshot to `member`, in percent; nil if there is none.
    func percent(for member: MemberID) -> Int? { senders[member]?.percent }

    /// The lowest index at which a snapshot in progress ends; nil if there is none. Its receiver will need the entries
    /// after it.
    var lowestIndex: LogIndex? { senders.values.map(\.offer.index).min() }

    mutating func start(to member: MemberID, core: inout RaftCore, now: NodeInstant) {
        // The log still knows the term of the last applied entry, because it discards nothing after that.
        let index = lanes.engine.appliedIndex
        guard let indexTerm = core.termOfEntry(at: index), index > 0 else {
            return core.snapshotEnded(for: member, installed: nil)
        }
        let reader = lanes.engine.snapshotReader()
        // More entries may have been applied in the meantime.
        let readerTerm: Term? = reader.index == index ? indexTerm : core.termOfEntry(at: reader.index)
        guard let term = readerTerm, term > 0 else { return core.snapshotEnded(for: member, installed: nil) }
        let offer = SnapshotOffer(
            term: core.term, transfer: random.next(), index: reader.index, indexTerm: term,
            estimatedBytes: min(reader.estimatedBytes, WireLimits.maxSnapshotBytes))
        // An earlier transfer may still be there, if the member reported that it had caught up and now denies it.
        stop(to: member)
        let logBytes = lanes.log.bytesOnDisk
        if let repetition = repetitions.needed(by: member, logBytes: logBytes) {
            board.count { $0.snapshotsRepeated += 1 }
            events.repeatsSnapshot(to: member, repetition: repetition, logBytes: logBytes)
        }
        let producer = SnapshotProducer(
            reader, term: core.term, transfer: offer.transfer, chunkBytes: options.snapshotChunkBytes)
        senders[member] = SnapshotSender(
            to: member, offer, producer, options: options, doublings: repetitions.doublings(for: member), now: now)
        peers.openSnapshotConnection(to: member)
        events.sendsSnapshot(offer, to: member)
    }

    private mutating func stop(to member: MemberID) {
        guard senders.removeValue(forKey: member) != nil else { return }
        peers.closeSnapshotConnection(to: member)
    }

    func connection(to member: MemberID, isOpen: Bool) {
        guard let sender = senders[member] else { return }
        if isOpen { sender.connected() } else { sender.disconnected() }
    }

    /// Handles a reply from the receiver.
    ///
    /// - Throws: ``PeerViolation`` if no correct receiver sends it.
    mutating func answered(
        by member: MemberID, _ reply: SnapshotReply, core: inout RaftCore, now: NodeInstant
    ) throws(PeerViolation) {
        guard let sender = senders[member], sender.offer.transfer == reply.transfer else { return }
        switch try sender.answered(reply.outcome, now) {
        case .goesOn: break
        case .installed(let index):
            board.count { counters in
                counters.snapshotsSent += 1
                counters.snapshotRawBytes += sender.rawBytes
                counters.snapshotWireBytes += sender.wireBytes
            }
            events.snapshotInstalled(at: member, index, rawBytes: sender.rawBytes, wireBytes: sender.wireBytes)
            stop(to: member)
            repetitions.installed(at: member, last: core.lastIndex)
            core.snapshotEnded(for: member, installed: index)
        case .over:
            events.snapshotGivenUp(by: member)
            stop(to: member)
            core.snapshotEnded(for: member, installed: nil)
        }
    }

    /// Sends as much as the windows allow, and starts producing the next chunks.
    mutating func pump(_ core: inout RaftCore, now: NodeInstant) {
        guard !senders.isEmpty else { return }
        for sender in sendersInOrder {
            let member = sender.member
            // Leadership is lost, the member caught up from the log, or it has another store now.
            guard core.isInstalling(member), core.term == sender.offer.term else {
                stop(to: member)
                continue
            }
            for message in sender.takeMessages(now) { peers.send(message, to: member) }
            if sender.takeRead() { produce(for: sender) }
        }
    }

    private func produce(for sender: SnapshotSender) {
        let producer = sender.producer
        let member = sender.member
        let transfer = sender.offer.transfer
        lanes.runRead(.fetch) { () throws(StorageError) in
            .job(.snapshotProgress(member, transfer: transfer, .read(try producer.read())))
        } onError: { _ in
            .job(.snapshotProgress(member, transfer: transfer, .unreadable))
        }
    }

    mutating func progressed(
        for member: MemberID, _ transfer: UInt64, _ progress: SendingProgress, core: inout RaftCore, now: NodeInstant
    ) {
        guard let sender = senders[member], sender.offer.transfer == transfer else { return }
        switch progress {
        case .read(let product):
            sender.read(product, now)
            guard case .chunk(let chunk) = product else { return }
            lanes.run(.compress) { [producer = sender.producer] in
                .job(.snapshotProgress(member, transfer: transfer, .compressed(producer.compress(chunk))))
            }
        case .compressed(let chunk): sender.add(chunk, now)
        case .unreadable:
            stop(to: member)
            core.snapshotEnded(for: member, installed: nil)
        }
    }

    mutating func tick(_ core: inout RaftCore, now: NodeInstant) {
        guard !senders.isEmpty || !repetitions.isEmpty else { return }
        let progress = core.progressOfPeers
        repetitions.forget { member, goal in
            guard let peer = progress.first(where: { $0.member == member }) else { return true }
            return !peer.isInstalling && peer.match >= goal
        }
        for sender in sendersInOrder {
            let isProgressing = sender.tick(now, options)
            if isProgressing { continue }
            events.snapshotUnanswered(by: sender.member)
            stop(to: sender.member)
            core.snapshotEnded(for: sender.member, installed: nil)
        }
    }

    /// Logs the progress of each transfer.
    func logProgress() {
        for sender in sendersInOrder { events.sendingSnapshot(to: sender.member, percent: sender.percent) }
    }

    /// The last log entry that may be discarded, as far as repeated snapshots are concerned; nil for no limit. A member
    /// needs another snapshot if the entries after its last one were discarded in the meantime, so they are now kept.
    func compactionLimit(for peers: [RaftCore.PeerProgress], baseIndex: LogIndex) -> LogIndex? {
        guard !repetitions.isEmpty else { return nil }
        let logBytes = lanes.log.bytesOnDisk
        return peers.compactMap { peer in
            guard let kept = repetitions.logBytesKept(for: peer.member, beyond: options.logRetentionMaxBytes),
                logBytes < kept
            else { return nil }
            if let sender = senders[peer.member] { return sender.offer.index }
            // Keeping more of the log does not bring back what it has already discarded.
            guard peer.match >= baseIndex else { return nil }
            return peer.silence < options.raft.electionTimeouts.upperBound ? peer.match : nil
        }.min()
    }
}
