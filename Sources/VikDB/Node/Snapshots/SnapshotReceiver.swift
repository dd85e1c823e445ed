import NIOCore
import Synchronization
import VikPlatform
import VikStorage
import VikWire

/// One snapshot that is being received. Confined to the node's loop. What it has received survives a broken connection,
/// but not a restart.
final class SnapshotReceiver {
    let offer: SnapshotOffer
    /// Unique in this process, because the same transfer may start again.
    let serial: UInt64
    let intake: SnapshotIntake
    /// The next chunk to accept from the network, and the last one written.
    private(set) var nextSequence: UInt64 = 1
    private(set) var takenIn: UInt64 = 0
    private(set) var rawBytes: UInt64 = 0
    private var end: SnapshotEnd?
    private(set) var movedAt: NodeInstant
    /// Bytes of all accepted records, and of those that the last measurement of free space may not reflect yet.
    private var acceptedBytes: UInt64 = 0
    private(set) var unmeasuredBytes: UInt64 = 0

    init(_ offer: SnapshotOffer, serial: UInt64, engine: Engine, now: NodeInstant) {
        self.offer = offer
        self.serial = serial
        intake = SnapshotIntake(engine: engine, index: offer.index)
        movedAt = now
    }

    var percent: Int {
        min(100, Int(rawBytes * 100 / max(1, offer.estimatedBytes)))
    }

    /// Accepts `chunk` if it is the next one; the caller then writes it. Accepted chunks wait in memory, so a sender
    /// must not exceed the window.
    func accept(_ chunk: SnapshotChunk, _ now: NodeInstant) throws(PeerViolation) -> Bool {
        guard chunk.transfer == offer.transfer, end == nil else { return false }
        guard chunk.sequence <= takenIn + UInt64(WireLimits.maxSnapshotWindow) else {
            throw .chunkBeyondWindow(sequence: chunk.sequence, takenIn: takenIn)
        }
        guard chunk.sequence == nextSequence else { return false }
        nextSequence += 1
        acceptedBytes += UInt64(chunk.rawBytes)
        unmeasuredBytes += UInt64(chunk.rawBytes)
        movedAt = now
        return true
    }

    /// The free space was measured, which reflects everything written by then.
    func roomMeasured() {
        unmeasuredBytes = acceptedBytes - rawBytes
    }

    func wrote(_ sequence: UInt64, rawBytes: UInt64, _ now: NodeInstant) {
        movedAt = now
        precondition(sequence == takenIn + 1, "chunks are written in order")
        takenIn = sequence
        self.rawBytes += rawBytes
    }

    func ended(_ end: SnapshotEnd, _ now: NodeInstant) {
        guard end.transfer == offer.transfer, end.chunks == nextSequence - 1 else { return }
        self.end = end
        movedAt = now
    }

    /// The end of the snapshot, once every chunk before it is written.
    var completed: SnapshotEnd? {
        guard let end, takenIn == end.chunks else { return nil }
        return end
    }
}

/// Verifies the chunks of one snapshot and writes them to new tables. Runs on the snapshot lane, one job at a time.
final class SnapshotIntake: Sendable {
    enum Failure: Error {
        /// The sender violated the format. The transfer ends, but the node keeps running.
        case malformed(String)
        case storage(StorageError)
    }

    private struct State: ~Copyable {
        var writer: SnapshotWriter?
        var decoder = SnapshotDecoder()
        /// Decoded as soon as it arrives, so that a snapshot without a valid one never replaces this node's state.
        var configuration: Configuration?
    }

    private let engine: Engine
    private let index: LogIndex
    /// Never contended, because one job runs at a time.
    private let state = Mutex(State())

    init(engine: Engine, index: LogIndex) {
        self.engine = engine
        self.index = index
    }

    func write(_ chunk: SnapshotChunk) throws(Failure) {
        try state.withLock { state throws(Failure) in
            let raw: ByteBuffer
            do throws(WireError) {
                raw = try state.decoder.decode(chunk)
            } catch {
                throw .malformed("chunk \(chunk.sequence): \(error)")
            }
            do throws(SnapshotError) {
                if state.writer == nil { state.writer = engine.snapshotWriter(for: index) }
                try state.writer!.append(raw)
            } catch {
                switch error {
                case .storage(let error): throw .storage(error)
                case .malformed(let reason): throw .malformed("chunk \(chunk.sequence): \(reason)")
                }
            }
            if state.configuration == nil, let stored = state.writer!.configuration {
                do throws(WireError) {
                    state.configuration = try Configuration(from: ByteBuffer(bytes: stored))
                } catch {
                    throw .malformed("chunk \(chunk.sequence): its configuration does not decode: \(error)")
                }
            }
        }
    }

    /// Whether everything that the sender counted has been written here.
    func matches(_ end: SnapshotEnd) -> Bool {
        state.withLock { state in
            state.decoder.matches(end, records: state.writer?.records ?? 0)
        }
    }

    /// The cluster's configuration, once its record has arrived.
    var configuration: Configuration? { state.withLock { $0.configuration } }

    /// Replaces the engine's state with the snapshot. Runs on the background lane.
    func install(term: Term) throws(StorageError) {
        try state.withLock { state throws(StorageError) in
            try engine.install(state.writer!, at: FlushedPosition(index: index, term: term))
        }
    }

    func abandon() {
        state.withLock { state in
            state.writer?.abandon()
            state.writer = nil
        }
    }
}
