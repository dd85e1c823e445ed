/// A clock that counts ticks of a fixed length. Times of different clocks have different types.
public protocol TickClock {
    static var tickMilliseconds: Int { get }
}

/// The clock of the consensus core and the node's shell.
public enum NodeClock: TickClock {
    @inlinable public static var tickMilliseconds: Int { 10 }
}

/// The clock of an HTTP loop.
public enum GatewayClock: TickClock {
    @inlinable public static var tickMilliseconds: Int { 100 }
}

public typealias NodeInstant = TickInstant<NodeClock>
public typealias NodeDuration = TickDuration<NodeClock>
public typealias GatewayInstant = TickInstant<GatewayClock>
public typealias GatewayDuration = TickDuration<GatewayClock>

/// A whole number of ticks.
public struct TickDuration<Clock: TickClock>: Comparable, AdditiveArithmetic, Sendable {
    public let ticks: Int

    @inlinable init(ticks: Int) {
        self.ticks = ticks
    }

    @inlinable public static var zero: Self { Self(ticks: 0) }
    @inlinable public static var tick: Self { Self(ticks: 1) }
    @inlinable public static func ticks(_ count: Int) -> Self { Self(ticks: count) }
    /// Rounds down.
    @inlinable public static func milliseconds(_ count: Int) -> Self { Self(ticks: count / Clock.tickMilliseconds) }
    @inlinable public static func seconds(_ count: Int) -> Self { milliseconds(count * 1_000) }
    @inlinable public static func minutes(_ count: Int) -> Self { seconds(count * 60) }

    @inlinable public var milliseconds: Int { ticks * Clock.tickMilliseconds }
    @inlinable public var seconds: Int { milliseconds / 1_000 }

    @inlinable public static func == (left: Self, right: Self) -> Bool { left.ticks == right.ticks }
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.ticks < right.ticks }
    @inlinable public static func + (left: Self, right: Self) -> Self { Self(ticks: left.ticks + right.ticks) }
    @inlinable public static func - (left: Self, right: Self) -> Self { Self(ticks: left.ticks - right.ticks) }
    @inlinable public static func * (factor: Int, duration: Self) -> Self { Self(ticks: factor * duration.ticks) }
    @inlinable public static func / (duration: Self, divisor: Int) -> Self { Self(ticks: duration.ticks / divisor) }
}

/// A point in time, as the number of ticks since its clock started.
public struct TickInstant<Clock: TickClock>: Comparable, Sendable {
    public let ticks: Int

    @inlinable public init(ticks: Int) {
        self.ticks = ticks
    }

    @inlinable public static var start: Self { Self(ticks: 0) }
    @inlinable public static var never: Self { Self(ticks: .max) }

    /// Whether work that recurs with this interval is due.
    @inlinable public func isMultiple(of interval: TickDuration<Clock>) -> Bool { ticks % interval.ticks == 0 }

    @inlinable public static func == (left: Self, right: Self) -> Bool { left.ticks == right.ticks }
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.ticks < right.ticks }
    @inlinable public static func + (time: Self, span: TickDuration<Clock>) -> Self {
        Self(ticks: time.ticks + span.ticks)
    }
    @inlinable public static func += (time: inout Self, span: TickDuration<Clock>) { time = time + span }
    @inlinable public static func - (later: Self, earlier: Self) -> TickDuration<Clock> {
        .ticks(later.ticks - earlier.ticks)
    }

    /// Never earlier than ``start``.
    @inlinable public static func - (time: Self, span: TickDuration<Clock>) -> Self {
        Self(ticks: max(0, time.ticks - span.ticks))
    }
}
