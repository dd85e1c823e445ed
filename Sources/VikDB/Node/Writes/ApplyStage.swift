import VikWire

/// Feeds committed entries to the engine, one run at a time. This is separate from replication, so that a slow engine
/// delays responses but never heartbeats or appends.
struct ApplyStage {
    struct Run {
        let first: LogIndex
        let last: LogIndex
        let maxBytes: Int
    }

    /// The last entry that the engine has applied.
    private(set) var applied: LogIndex
    private(set) var isRunning = false
    private var throttle: ApplyThrottle
    /// The index being timed, and the tick at which it was sampled. Once it is applied, a new sample is taken.
    private var timed: (index: LogIndex, since: UInt64) = (0, 0)
    private var lastWait: UInt64 = 0
    /// The ticks between an entry becoming applicable and being applied; 0 if none is waiting.
    private(set) var ticksBehind: UInt64 = 0

    init(applied: LogIndex, _ options: NodeOptions) {
        self.applied = applied
        throttle = ApplyThrottle(options)
    }

    /// Bytes that may be applied in a tick while the engine is slowed down.
    var slowedBytesPerTick: Int { throttle.bytesPerTick }

    mutating func tick(applicable: LogIndex, at now: UInt64) {
        throttle.tick()
        let isDone = applied >= applicable
        if isDone || applied >= timed.index {
            lastWait = isDone ? 0 : now - timed.since
            timed = (applicable, now)
        }
        ticksBehind = max(lastWait, now - timed.since)
    }

    /// The next run, if one may begin. It ends with ``end(_:)``.
    mutating func begin(applicable: LogIndex, under pressure: WritePressure, _ options: NodeOptions) -> Run? {
        guard !isRunning, applied < applicable,
            let maxBytes = throttle.beginRun(under: pressure, maxBytes: options.maxApplyBytes)
        else { return nil }
        isRunning = true
        return Run(
            first: applied + 1, last: min(applicable, applied + UInt64(options.maxApplyEntries)), maxBytes: maxBytes)
    }

    mutating func end(_ run: AppliedRun) {
        isRunning = false
        throttle.endRun(bytes: run.bytes)
        applied = run.through
    }

    /// A snapshot has replaced the engine's state.
    mutating func jump(to index: LogIndex) {
        applied = index
    }
}

/// Limits how many bytes are applied while flushes and merges are behind. It counts ticks and reads no clock, so that a
/// simulated node is slowed down like a real one.
struct ApplyThrottle {
    /// The allowance per tick during a slowdown.
    let bytesPerTick: Int
    /// What is left of this tick's allowance. Below 0 after a large entry, which the next ticks pay for.
    private var credit: Int
    /// Whether the current run began during a slowdown.
    private var isCharged = false

    init(_ options: NodeOptions) {
        bytesPerTick = max(1, options.slowedBytesPerSecond * options.tickMilliseconds / 1_000)
        credit = bytesPerTick
    }

    mutating func tick() {
        credit = min(bytesPerTick, credit + bytesPerTick)
    }

    /// - Returns: approximately how many bytes the next run may have, at most `maxBytes`; nil if none may begin now.
    mutating func beginRun(under pressure: WritePressure, maxBytes: Int) -> Int? {
        isCharged = pressure == .slowdown
        switch pressure {
        case .none: return maxBytes
        case .slowdown: return credit > 0 ? min(credit, maxBytes) : nil
        case .stall: return nil
        }
    }

    mutating func endRun(bytes: Int) {
        if isCharged { credit -= bytes }
    }
}
