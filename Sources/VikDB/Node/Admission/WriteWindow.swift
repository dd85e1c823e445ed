import NIOCore
import VikPlatform

/// Limits the cost of the writes that are *in flight*: released to the log or to the leader, and not yet applied. No
/// later write can overtake those, so there should be just enough of them to keep disks and links busy.
///
/// The window is the cost that is completed within one *period*, a little longer than a write takes without any queue.
/// It therefore grows while writes are faster than that, and shrinks while they are slower. However large that is,
/// it admits no more than the engine has recently applied in ``applyTime``, which may be a single write.
struct WriteWindow {
    /// Writes may queue after their release for this many ticks, plus ``queueingPart`` of their shortest latency.
    private static let queueingTicks: Double = 1
    private static let queueingPart: Double = 0.25
    /// How fast the shortest latency is forgotten, in ticks per tick.
    private static let drift = 0.005
    /// The ticks that the engine may need for the writes in flight, in addition to the shortest latency.
    private static let applyTime: Double = 10
    /// The least number of ticks over which the rate is averaged.
    private static let minSpan: Double = 10
    /// The weight that earlier runs of the engine keep with each new one, so that about the last four count.
    private static let runDecay: Double = 0.75

    private let bounds: ClosedRange<Int>
    /// The cost completed per tick, as a moving average.
    private var rate = 0.0
    /// In ticks, from release to completion; nil until a write has completed.
    private var shortestLatency: Double?
    /// The cost and the ticks of the engine's last few runs, as moving sums.
    private var runs: (cost: Double, ticks: Double) = (0, 0)

    init(bounds: ClosedRange<Int>) {
        self.bounds = bounds
    }

    /// The cost that is completed within one period, clamped to the bounds.
    private var size: Int {
        let completedPerPeriod = Int(rate * period)
        return min(max(completedPerPeriod, bounds.lowerBound), bounds.upperBound)
    }

    /// The window of writes without priority, which the engine's recent speed limits too. It is at least 1, so an
    /// empty window admits any write.
    private var ordinarySize: Int {
        // Runs that take less than a tick in all say more about thread switches than about the engine.
        guard runs.ticks >= 1 else { return size }
        let appliedPerTick = runs.cost / runs.ticks
        let allowedTicks = Self.applyTime + (shortestLatency ?? 0)
        return min(size, 1 + Int(appliedPerTick * allowedTicks))
    }

    /// The ticks that a write may take from release to completion: the shortest latency, and some queueing.
    private var period: Double {
        let latency = shortestLatency ?? 0
        return (1 + Self.queueingPart) * latency + Self.queueingTicks
    }

    /// The ticks over which ``rate`` is averaged. They cover several groups of writes, or each group would enlarge the
    /// window for the next.
    private var span: Double { 2 * period + Self.minSpan }

    /// Records that writes of this cost were completed, `latency` after their release.
    mutating func complete(cost: Int, latency: NodeDuration) {
        shortestLatency = min(Double(latency.ticks), shortestLatency ?? .infinity)
        rate += Double(cost) / span
    }

    /// Records a run of the engine, which has completed writes of this cost.
    mutating func noteRun(cost: Int, duration: TimeAmount) {
        let ticks = Double(duration.nanoseconds) / Double(NodeClock.tickMilliseconds * 1_000_000)
        runs.cost = Self.runDecay * runs.cost + Double(cost)
        runs.ticks = Self.runDecay * runs.ticks + ticks
    }

    /// Ages the averages. Call once per tick.
    mutating func tick() {
        // The smallest window causes hardly any queue, so longer latencies then mean a slower disk or link.
        if size == bounds.lowerBound { shortestLatency? += Self.drift }
        rate -= rate / span
    }

    /// Whether another write of this class may be released. It may be larger than what is left of the window.
    func admits(_ class: WriteCost.Class, inFlight: WriteLoad) -> Bool {
        switch `class` {
        case .renewal, .reserved: inFlight[`class`] < size
        // Small writes keep a quarter of the window, even while bulk writes fill it.
        case .small: inFlight.ordinary < ordinarySize || inFlight.small < ordinarySize / 4
        case .bulk: inFlight.ordinary < ordinarySize
        }
    }
}
