import NIOCore

/// Notices that an event loop did not run, from a gap between its ticks.
///
/// When a machine resumes, the gateway may run before the node's loop does. The node has then been silent for seconds,
/// but does not hang. So its silence counts only while the gateway itself was running (invariant 36).
package struct PauseDetector {
    /// A shorter gap is ordinary load.
    private static let minPause: TimeAmount = .seconds(1)

    private var lastTick: NIODeadline?
    private var lastPause: Range<NIODeadline>?

    package init() {}

    package mutating func tick(at now: NIODeadline) {
        lastPause = latestPause(at: now)
        lastTick = now
    }

    /// How much of the latest pause lies between `start` and `now`.
    package func pausedTime(since start: NIODeadline, at now: NIODeadline) -> TimeAmount {
        guard let pause = latestPause(at: now), pause.upperBound > start else { return .zero }
        return pause.upperBound - max(pause.lowerBound, start)
    }

    /// Requests can arrive before the first tick after a pause.
    private func latestPause(at now: NIODeadline) -> Range<NIODeadline>? {
        guard let lastTick, now - lastTick >= Self.minPause else { return lastPause }
        return lastTick..<now
    }
}
