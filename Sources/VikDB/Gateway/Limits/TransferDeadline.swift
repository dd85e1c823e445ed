/// The slowest a transfer may be.
package struct TransferRate: Sendable, Equatable {
    /// On average, since the transfer began.
    package var bytesPerTick: Int
    /// The longest time allowed without progress, in ticks.
    package var maxPause: UInt64

    package init(bytesPerTick: Int, maxPause: UInt64) {
        self.bytesPerTick = bytesPerTick
        self.maxPause = maxPause
    }
}

/// A deadline that is extended by progress, so that slow clients can finish but stalled clients cannot hold a
/// connection open.
///
/// A transfer starts with a grace period, and each byte transferred earns more time according to ``TransferRate``. The
/// average rate is used because a steady reader looks bursty to the sender: its kernel accepts megabytes at once, and
/// then nothing until a sixteenth of its buffer is free. Times are ticks of ``GatewayLoop``; `moved` is a cumulative
/// byte count.
package struct TransferDeadline: Sendable, Equatable {
    /// When to check the transfer again, or abort it.
    package private(set) var tick: UInt64
    private let graceEnd: UInt64
    private let end: UInt64
    private let movedAtStart: Int
    private var movedBefore: Int

    /// A deadline that cannot be extended.
    package init(fixed tick: UInt64) {
        self.init(grace: tick, end: tick, moved: 0)
    }

    /// - Parameters:
    ///   - tick: the end of the grace period.
    ///   - end: when the transfer is cut off, whatever its rate.
    package init(grace tick: UInt64, end: UInt64, moved: Int) {
        self.tick = tick
        graceEnd = tick
        self.end = end
        movedAtStart = moved
        movedBefore = moved
    }

    /// Extends the deadline if the transfer has made progress and has earned time left. Returns false if it has timed
    /// out.
    package mutating func extend(at now: UInt64, moved: Int, _ rate: TransferRate) -> Bool {
        let earned = graceEnd + UInt64(max(0, moved - movedAtStart) / rate.bytesPerTick)
        guard now < end, now < earned, moved > movedBefore else { return false }
        tick = min(earned, now + rate.maxPause, end)
        movedBefore = moved
        return true
    }
}
