import VikPlatform

/// A timer for each connection slot. The times lie in one array, so that a tick does not touch the memory of thousands
/// of idle connections.
package struct SlotTimers {
    private var times: [GatewayInstant] = []

    package init() {}

    /// Replaces the slot's timer.
    package mutating func set(_ slot: Int, to time: GatewayInstant) {
        while times.count <= slot { times.append(.never) }
        times[slot] = time
    }

    /// Returns the slots whose timers have expired, and clears those.
    package mutating func takeExpired(at now: GatewayInstant) -> [Int] {
        let expired = times.indices.filter { times[$0] <= now }
        for slot in expired { times[slot] = .never }
        return expired
    }

    /// The slots below `count` whose turn it is, for periodic work that is spread evenly over the ticks of `interval`.
    package static func staggered(_ count: Int, every interval: GatewayDuration, at now: GatewayInstant)
        -> StrideTo<Int>
    {
        stride(from: now.ticks % interval.ticks, to: count, by: interval.ticks)
    }
}
