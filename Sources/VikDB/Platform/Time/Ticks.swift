/// A clock that counts ticks of a fixed length. Times of different clocks have different types.
package protocol TickClock {
    static var tickMilliseconds: Int { get }
}

/// The clock of the consensus core and the node's shell.
package enum NodeClock: TickClock {
    package static var tickMilliseconds: Int { 10 }
}

/// The clock of an HTTP loop.
package enum GatewayClock: TickClock {
    package static var tickMilliseconds: Int { 100 }
}

package typealias NodeInstant = TickInstant<NodeClock>
package typealias NodeDuration = TickDuration<NodeClock>
package typealias GatewayInstant = TickInstant<GatewayClock>
package typealias GatewayDuration = TickDuration<GatewayClock>

/// A whole number of ticks.
package struct TickDuration<Clock: TickClock>: Comparable, AdditiveArithmetic, Sendable {
    package let ticks: Int

    package static var zero: Self { Self(ticks: 0) }
    package static var tick: Self { Self(ticks: 1) }
    package static func ticks(_ count: Int) -> Self { Self(ticks: count) }
    /// Rounds down.
    package static func milliseconds(_ count: Int) -> Self { Self(ticks: count / Clock.tickMilliseconds) }
    package static func seconds(_ count: Int) -> Self { milliseconds(count * 1_000) }
    package static func minutes(_ count: Int) -> Self { seconds(count * 60) }

    package var milliseconds: Int { ticks * Clock.tickMilliseconds }
    package var seconds: Int { milliseconds / 1_000 }

    package static func < (left: Self, right: Self) -> Bool { left.ticks < right.ticks }
    package static func + (left: Self, right: Self) -> Self { Self(ticks: left.ticks + right.ticks) }
    package static func - (left: Self, right: Self) -> Self { Self(ticks: left.ticks - right.ticks) }
    package static func * (factor: Int, duration: Self) -> Self { Self(ticks: factor * duration.ticks) }
    package static func / (duration: Self, divisor: Int) -> Self { Self(ticks: duration.ticks / divisor) }
}

/// A point in time, as the number of ticks since its clock started.
package struct TickInstant<Clock: TickClock>: Comparable, Sendable {
    package let ticks: Int

    package init(ticks: Int) {
        self.ticks = ticks
    }

    package static var start: Self { Self(ticks: 0) }
    package static var never: Self { Self(ticks: .max) }

    /// Whether work that recurs with this interval is due.
    package func isMultiple(of interval: TickDuration<Clock>) -> Bool { ticks % interval.ticks == 0 }

    package static func < (left: Self, right: Self) -> Bool { left.ticks < right.ticks }
    package static func + (time: Self, span: TickDuration<Clock>) -> Self { Self(ticks: time.ticks + span.ticks) }
    package static func += (time: inout Self, span: TickDuration<Clock>) { time = time + span }
    package static func - (later: Self, earlier: Self) -> TickDuration<Clock> { .ticks(later.ticks - earlier.ticks) }

    /// Never earlier than ``start``.
    package static func - (time: Self, span: TickDuration<Clock>) -> Self {
        Self(ticks: max(0, time.ticks - span.ticks))
    }
}
