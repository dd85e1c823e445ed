import DequeModule
import NIOCore
import VikPlatform
import VikWire

/// One snapshot that is being sent to one member. Confined to the node's loop. Keeps the view that it sends alive.
///
/// Chunks stay in a window until the receiver has written them. So memory is bounded, whatever the size of the state,
/// and a broken connection costs no more than one window.
final class SnapshotSender {
    enum Verdict: Equatable {
        case goesOn
        case installed(LogIndex)
        /// The receiver has lost what it had, or gave up. A new transfer is needed.
        case over
    }

    let member: MemberID
    let offer: SnapshotOffer
    let producer: SnapshotProducer
    private let maxWindow: Int
    /// Nil for no limit.
    private let bytesPerTick: Int?

    /// Chunks that are produced but not acknowledged, in order.
    private var window: Deque<SnapshotChunk> = []
    private var nextSequence: UInt64 = 1
    private var end: SnapshotEnd?
    private var isConnected = false
    /// The last chunk sent on this connection; nil until the receiver has answered the offer.
    private var sentThrough: UInt64?
    private var isEndSent = false
    private var isReading = false
    /// Chunks that were read and are not in the window yet, and those of them that are compressed, by sequence.
    private var compressing = 0
    private var compressed: [UInt64: SnapshotChunk] = [:]
    private static let maxCompressing = 4
    /// The credit of at most this many ticks is saved up, or that of one chunk if that is more.
    private static let burstTicks: Int = 10
    /// Bytes that may be produced now.
    private var credit = 0
    /// The tick at which the transfer last made progress.
    private var movedAt: NodeInstant
    /// The tick of the last offer on this connection; nil if one is due.
    private var offeredAt: NodeInstant?
    /// Whether the offer was repeated because nothing has been acknowledged for a while. The link may only be slow, so
    /// the window is not sent again unless a reply shows that the receiver lacks it.
    private var isProbing = false

    /// Bytes acknowledged so far, for status and metrics.
    private(set) var rawBytes: UInt64 = 0
    private(set) var wireBytes: UInt64 = 0

    /// - Parameter doublings: how many times to double the configured rate.
    init(
        to member: MemberID, _ offer: SnapshotOffer, _ producer: SnapshotProducer, options: NodeOptions,
        doublings: Int, now: NodeInstant
    ) {
        self.member = member
        self.offer = offer
        self.producer = producer
        maxWindow = options.snapshotWindow
        bytesPerTick = options.snapshotBytesPerSecond.map { bytesPerSecond in
            let configured = max(1, bytesPerSecond * NodeClock.tickMilliseconds / 1_000)
            return configured << doublings
        }
        movedAt = now
    }

    /// The estimated percentage of the state that the receiver has written, from 0 to 100.
    var percent: Int {
        min(100, Int(rawBytes * 100 / max(1, offer.estimatedBytes)))
    }

    func connected() {
        isConnected = true
        sentThrough = nil
    }

    func disconnected() {
        isConnected = false
        sentThrough = nil
    }

    /// Counts one tick.
    ///
    /// - Returns: false if there has been no progress for too long.
    func tick(_ now: NodeInstant, _ options: NodeOptions) -> Bool {
        if let bytesPerTick {
            // Unused credit is capped, so that no burst follows a pause.
            let maxCredit = max(Self.burstTicks * bytesPerTick, WireLimits.targetSnapshotChunkBytes)
            credit = min(credit + bytesPerTick, maxCredit)
        }
        if isConnected, let offeredAt, now - max(offeredAt, movedAt) >= options.snapshotOfferTimeout {
            isProbing = true
            self.offeredAt = nil
        }
        return now - movedAt < options.snapshotTimeout
    }

    /// Whether to read the next chunk now. The caller then reads it, and reports that with ``read(_:_:)`` and, once it
    /// is compressed, with ``add(_:_:)``.
    func takeRead() -> Bool {
        guard !isReading, end == nil else { return false }
        let hasFreeSlot = compressing < Self.maxCompressing && window.count + compressing < maxWindow
        let hasCredit = bytesPerTick == nil || credit > 0
        guard hasFreeSlot, hasCredit else { return false }
        isReading = true
        return true
    }

    func read(_ product: SnapshotProducer.Product, _ now: NodeInstant) {
        isReading = false
        movedAt = now
        switch product {
        case .chunk(let chunk):
            compressing += 1
            if bytesPerTick != nil { credit -= Int(chunk.rawBytes) }
        case .end(let end): self.end = end
        }
    }

    /// Chunks are compressed in any order, but enter the window in sequence.
    func add(_ chunk: SnapshotChunk, _ now: NodeInstant) {
        movedAt = now
        compressed[chunk.sequence] = chunk
        while let next = compressed.removeValue(forKey: nextSequence) {
            window.append(next)
            nextSequence += 1
            compressing -= 1
        }
    }

    /// Handles a reply from the receiver.
    ///
    /// - Throws: ``PeerViolation``, without changing any state, if no correct receiver sends this reply.
    func answered(_ outcome: SnapshotReply.Outcome, _ now: NodeInstant) throws(PeerViolation) -> Verdict {
        switch outcome {
        case .rejected: return .over
        case .installed(let index): return index >= offer.index ? .installed(index) : .over
        case .wants(let sequence):
            guard sequence <= nextSequence else {
                throw .wantsUnknownChunk(sequence: sequence, next: nextSequence)
            }
            let firstKept = window.first?.sequence ?? nextSequence
            // The receiver has every chunk, and is still installing them.
            if end != nil, compressing == 0, sequence == nextSequence { movedAt = now }
            guard sequence >= firstKept else {
                // This chunk has left the window. If the receiver asks for it in answer to the offer, it has lost data;
                // otherwise this is a late reply.
                return sentThrough == nil || isProbing ? .over : .goesOn
            }
            if isProbing, sequence == firstKept { sentThrough = nil }
            isProbing = false
            while let first = window.first, first.sequence < sequence {
                rawBytes += UInt64(first.rawBytes)
                wireBytes += UInt64(first.bytes.readableBytes)
                window.removeFirst()
                movedAt = now
            }
            if sentThrough == nil {
                sentThrough = sequence - 1
                isEndSent = false
            }
            return .goesOn
        }
    }

    /// Returns the messages to send now.
    func takeMessages(_ now: NodeInstant) -> [Message] {
        guard isConnected else { return [] }
        if offeredAt == nil {
            offeredAt = now
            return [.snapshotOffer(offer)]
        }
        guard let sent = sentThrough, !isProbing else { return [] }
        var messages: [Message] = window.drop { $0.sequence <= sent }.map { .snapshotChunk($0) }
        sentThrough = nextSequence - 1
        if let end, compressing == 0, !isEndSent {
            isEndSent = true
            messages.append(.snapshotEnd(end))
        }
        return messages
    }
}

/// What a job has done for a snapshot that is being sent.
package enum SendingProgress: Sendable {
    case read(SnapshotProducer.Product)
    /// A table could not be read.
    case unreadable
    case compressed(SnapshotChunk)
}

/// What a job has done for a snapshot that is being received.
package enum InstallationProgress: Sendable {
    /// A chunk was written; or it was rejected because it is malformed, or because there is no space for it.
    case wrote(serial: UInt64, sequence: UInt64, rawBytes: UInt64)
    case rejected(serial: UInt64, reason: String)
    case replacedTables
    /// There was no room for the manifest.
    case keptTables(reason: String)
    case replacedLog(IndexedConfiguration)
    /// There was no room for the log's next segment.
    case keptLog
}
