import VikPlatform

/// Decides when a round of read confirmations may begin although earlier ones are in flight. That affects only speed.
///
/// Between close nodes a round ends within a tick, and waiting for it saves messages, so rounds overlap only once per
/// tick. Between distant nodes that wait would be a large part of a read, so a round begins at once.
package struct ReadPacer {
    /// The most rounds in flight. At one per tick, this covers any round trip on earth.
    package static let maxInFlight: Int = 128
    /// With this many in flight, distant nodes wait for the tick too.
    package static let maxEagerRounds: Int = 32
    /// Nodes count as distant after this many samples in a row have outlasted their tick. Single ones do so by chance.
    private static let distantSamples: Int = 4

    /// The tick at which the newest round began.
    private var newestSince: NodeInstant = .start
    /// The round that is being timed.
    private var sample: (round: UInt64, since: NodeInstant)?
    private var slowSamples: Int = 0

    package init() {}

    private var areNodesDistant: Bool { slowSamples == Self.distantSamples }

    /// Whether another round may begin while this many are in flight.
    package func mayOverlap(inFlight: Int, at now: NodeInstant) -> Bool {
        let isFirstOfTick = now > newestSince
        if isFirstOfTick, inFlight < Self.maxInFlight { return true }
        return areNodesDistant && inFlight < Self.maxEagerRounds
    }

    /// Records that a round has begun, and times it unless another one is being timed.
    package mutating func begin(round: UInt64, at now: NodeInstant) {
        newestSince = now
        if sample == nil { sample = (round, now) }
    }

    /// Records that all rounds up to this one are confirmed.
    package mutating func finish(through round: UInt64, at now: NodeInstant) {
        guard let timed = sample, timed.round <= round else { return }
        let hasOutlastedTick = now > timed.since
        slowSamples = hasOutlastedTick ? min(slowSamples + 1, Self.distantSamples) : 0
        sample = nil
    }
}
