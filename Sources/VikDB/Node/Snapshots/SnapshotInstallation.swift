import VikPlatform
import VikStorage
import VikWire

/// Receives a snapshot and installs it, from the leader's offer until it has replaced the tables and the log:
///
///     none ── offer ──► receiving ── complete ──► received ── log and engine idle ──► replacingTables
///       ▲                                                                                    │
///       └─────────────────────────────────── replacingLog ◄──────────────────────────────────┘
///
/// One edit of the manifest replaces the tables, then the log is reset. After a crash between the two, recovery knows
/// that it must reset the log. From *received* on, no other job changes the engine. From *replacingTables* on, the core
/// accepts no entries. Until then, any failure ends the transfer and the node keeps its old state.
struct SnapshotInstallation {
    private enum State {
        case none
        case receiving(SnapshotReceiver)
        case received(SnapshotReceiver)
        case replacingTables(SnapshotReceiver)
        /// `isRejected`: the disk had no space, and the reset will be tried again.
        case replacingLog(SnapshotReceiver, isRejected: Bool)
    }

    private var state = State.none
    private var lastSerial: UInt64 = 0
    private let options: NodeOptions
    private let lanes: NodeLanes
    private let events: NodeEvents

    init(options: NodeOptions, lanes: NodeLanes, events: NodeEvents) {
        self.options = options
        self.lanes = lanes
        self.events = events
    }

    private var receiver: SnapshotReceiver? {
        switch state {
        case .none: nil
        case .receiving(let receiver), .received(let receiver), .replacingTables(let receiver),
            .replacingLog(let receiver, _):
            receiver
        }
    }

    /// The progress in percent; nil if there is no snapshot.
    var percent: Int? { receiver?.percent }

    /// Whether no other job may change the engine.
    var isReplacing: Bool {
        switch state {
        case .none, .receiving: false
        case .received, .replacingTables, .replacingLog: true
        }
    }

    /// Whether the background lane is replacing the tables now.
    var isReplacingTables: Bool { if case .replacingTables = state { true } else { false } }

    // MARK: Receiving

    mutating func offered(_ offer: SnapshotOffer, core: inout RaftCore, disk: DiskSpace, now: NodeInstant) {
        if let receiver, receiver.offer.transfer == offer.transfer {
            // Chunks that are still being written are acknowledged afterwards. A reply now would ask for them again.
            guard receiver.takenIn + 1 == receiver.nextSequence else { return }
            // This also tells the sender that the receiver is alive while a complete snapshot waits to be installed.
            return core.replyToSnapshot(offer.transfer, .wants(sequence: receiver.takenIn + 1))
        }
        guard !isReplacing else { return }
        stop()
        guard disk.hasRoom(for: offer.estimatedBytes) else {
            events.rejectsSnapshot(offer, freeBytes: disk.freeBytes)
            return core.replyToSnapshot(offer.transfer, .rejected)
        }
        lastSerial += 1
        state = .receiving(SnapshotReceiver(offer, serial: lastSerial, engine: lanes.engine, now: now))
        events.receivesSnapshot(offer)
        core.replyToSnapshot(offer.transfer, .wants(sequence: 1))
    }

    /// - Throws: ``PeerViolation`` if no correct sender sends this chunk.
    mutating func received(
        _ chunk: SnapshotChunk, core: inout RaftCore, disk: DiskSpace, now: NodeInstant
    ) throws(PeerViolation) {
        guard case .receiving(let receiver) = state, try receiver.accept(chunk, now) else { return }
        // The offer has only an estimate, and others write to the disk as well.
        guard disk.hasRoom(for: receiver.unmeasuredBytes) else { return giveUp(Self.noRoom, &core) }
        lanes.run(.snapshot) { [intake = receiver.intake, serial = receiver.serial] () throws(StorageError) in
            do throws(SnapshotIntake.Failure) {
                try intake.write(chunk)
                return .job(
                    .snapshotInstallation(
                        .wrote(serial: serial, sequence: chunk.sequence, rawBytes: UInt64(chunk.rawBytes))))
            } catch {
                switch error {
                case .malformed(let reason):
                    return .job(.snapshotInstallation(.rejected(serial: serial, reason: reason)))
                case .storage(.full(let path)):
                    return .job(.snapshotInstallation(.rejected(serial: serial, reason: Self.noSpace(at: path))))
                case .storage(let error): throw error
                }
            }
        }
    }

    private static let noRoom = "the disk has no room for more of it"

    private static func noSpace(at path: String) -> String { "no space left on the device of \(path)" }

    mutating func ended(_ end: SnapshotEnd, core: inout RaftCore, now: NodeInstant) {
        guard case .receiving(let receiver) = state else { return }
        receiver.ended(end, now)
        checkIfComplete(receiver, &core)
    }

    private mutating func checkIfComplete(_ receiver: SnapshotReceiver, _ core: inout RaftCore) {
        guard let end = receiver.completed else { return }
        guard receiver.intake.matches(end) else {
            return giveUp("the received records do not match the sender's totals", &core)
        }
        guard let configuration = receiver.intake.configuration else {
            return giveUp("it has no cluster configuration", &core)
        }
        guard core.clusterID == .zero || configuration.clusterID == core.clusterID else {
            return giveUp("it is the state of another cluster", &core)
        }
        state = .received(receiver)
    }

    /// The free space was measured again.
    mutating func measured(_ disk: DiskSpace, core: inout RaftCore) {
        guard case .receiving(let receiver) = state else { return }
        receiver.roomMeasured()
        if !disk.hasRoom(for: receiver.unmeasuredBytes) { giveUp(Self.noRoom, &core) }
    }

    mutating func tick(now: NodeInstant) {
        guard case .receiving(let receiver) = state, now - receiver.movedAt >= options.snapshotTimeout else {
            return
        }
        events.givesUpSnapshot("no data has arrived for too long")
        stop()
    }

    private mutating func giveUp(_ reason: String, _ core: inout RaftCore) {
        guard let receiver else { return }
        events.givesUpSnapshot(reason)
        stop()
        core.replyToSnapshot(receiver.offer.transfer, .rejected)
    }

    private mutating func stop() {
        guard let receiver else { return }
        state = .none
        lanes.run(.snapshot) { [intake = receiver.intake] in
            intake.abandon()
            return nil
        }
    }

    // MARK: Replacing

    /// Starts to install a complete snapshot, once nothing else changes the log or the engine.
    ///
    /// - Parameter isEngineQuiet: whether no other job changes the engine.
    mutating func replaceIfPossible(_ core: inout RaftCore, isEngineQuiet: Bool) {
        guard case .received(let receiver) = state else { return }
        let offer = receiver.offer
        // The log may have caught up in the meantime.
        guard core.needsSnapshot(through: offer.index, term: offer.indexTerm) else { return stop() }
        guard isEngineQuiet, core.isLogQuiet, !core.isLeader else { return }
        state = .replacingTables(receiver)
        core.beginInstalling()
        lanes.run(.background) { [intake = receiver.intake] () throws(StorageError) in
            do throws(StorageError) {
                try intake.install(term: offer.indexTerm)
                return .job(.snapshotInstallation(.replacedTables))
            } catch .full(let path) {
                return .job(.snapshotInstallation(.keptTables(reason: Self.noSpace(at: path))))
            }
        }
    }

    /// - Returns: the snapshot and its configuration, once it is installed. The caller then informs the core.
    mutating func progressed(
        _ progress: InstallationProgress, core: inout RaftCore, now: NodeInstant
    ) -> (offer: SnapshotOffer, configuration: IndexedConfiguration)? {
        switch (progress, state) {
        case (.wrote(let serial, let sequence, let rawBytes), .receiving(let receiver)) where receiver.serial == serial:
            receiver.wrote(sequence, rawBytes: rawBytes, now)
            core.replyToSnapshot(receiver.offer.transfer, .wants(sequence: sequence + 1))
            checkIfComplete(receiver, &core)
        case (.rejected(let serial, let reason), .receiving(let receiver)) where receiver.serial == serial:
            giveUp(reason, &core)
        case (.wrote, _), (.rejected, _):
            // These are from a transfer that is over.
            break
        case (.replacedTables, .replacingTables(let receiver)):
            replaceLog(receiver)
        case (.keptTables(let reason), .replacingTables):
            core.installFailed()
            giveUp(reason, &core)
        case (.keptLog, .replacingLog(let receiver, _)):
            state = .replacingLog(receiver, isRejected: true)
        case (.replacedLog(let configuration), .replacingLog(let receiver, _)):
            state = .none
            return (receiver.offer, configuration)
        case (.replacedTables, _), (.keptTables, _), (.keptLog, _), (.replacedLog, _):
            preconditionFailure("nothing but its own jobs moves a snapshot that is being installed")
        }
        return nil
    }

    private mutating func replaceLog(_ receiver: SnapshotReceiver) {
        state = .replacingLog(receiver, isRejected: false)
        let offer = receiver.offer
        lanes.run(.log) { [log = lanes.log, engine = lanes.engine] () throws(StorageError) in
            do throws(StorageError) {
                try log.reset(toFollow: offer.index, term: offer.indexTerm)
            } catch .full {
                return .job(.snapshotInstallation(.keptLog))
            }
            return .job(.snapshotInstallation(.replacedLog(try OpenedNode.storedConfiguration(of: engine))))
        }
    }

    /// Retries a log reset that failed for lack of disk space. Called in each round of housekeeping. Until it succeeds,
    /// this node accepts no entries.
    mutating func retry() {
        if case .replacingLog(let receiver, isRejected: true) = state { replaceLog(receiver) }
    }

    func logProgress() {
        if let percent { events.receivingSnapshot(percent: percent) }
    }
}
