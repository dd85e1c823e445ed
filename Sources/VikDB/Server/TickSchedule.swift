import NIOCore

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
