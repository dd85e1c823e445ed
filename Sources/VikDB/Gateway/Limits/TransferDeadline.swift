import VikPlatform

/// The slowest a transfer may be.
package struct TransferRate: Sendable, Equatable {
    /// On average, since the transfer began.
    package var bytesPerTick: Int
    /// The longest time allowed without progress.
    package var maxPause: GatewayDuration

    package init(bytesPerTick: Int, maxPause: GatewayDuration) {
        self.bytesPerTick = bytesPerTick
        self.maxPause = maxPause
    }
}

/// A deadline that is extended by progress, so that slow clients can finish but stalled clients cannot hold a
/// connection open.
///
/// A transfer starts with a grace period, and each byte transferred earns more time according to ``TransferRate``. The
/// average rate is used because a steady reader looks bursty to the sender: its kernel accepts megabytes at once, and
/// then nothing until a sixteenth of its buffer is free. `moved` is a cumulative
/// byte count.
package struct TransferDeadline: Sendable, Equatable {
    /// When to check the transfer again, or abort it.
    package private(set) var tick: GatewayInstant
    private let graceEnd: GatewayInstant
    private let end: GatewayInstant
    private let movedAtStart: Int
    private var movedBefore: Int

    /// A deadline that cannot be extended.
    package init(fixed tick: GatewayInstant) {
        self.init(grace: tick, end: tick, moved: 0)
    }

    /// - Parameters:
    ///   - tick: the end of the grace period.
    ///   - end: when the transfer is cut off, whatever its rate.
    package init(grace tick: GatewayInstant, end: GatewayInstant, moved: Int) {
        self.tick = tick
        graceEnd = tick
        self.end = end
        movedAtStart = moved
        movedBefore = moved
    }

    /// Extends the deadline if the transfer has made progress and has earned time left. Returns false if it has timed
    /// out.
    package mutating func extend(at now: GatewayInstant, moved: Int, _ rate: TransferRate) -> Bool {
        let earned = graceEnd + .ticks(max(0, moved - movedAtStart) / rate.bytesPerTick)
        guard now < end, now < earned, moved > movedBefore else { return false }
        tick = min(earned, now + rate.maxPause, end)
        movedBefore = moved
        return true
    }
}
