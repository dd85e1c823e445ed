/// Limits the cost of the writes that are *in flight*: released to the log or to the leader, and not yet applied. No
/// later write can overtake those, so there should be just enough of them to keep disks and links busy.
///
/// The window is the cost that is completed within one *period*, a little longer than a write takes without any queue.
/// It therefore grows while writes are faster than that, and shrinks while they are slower. However large that is,
/// it admits no more than the engine has recently applied in ``applyTime``, which may be a single write.
struct WriteWindow {
    /// How long writes may queue after their release: this long, and this part of their shortest latency.
    private static let queueing = (ticks: 1.0, part: 0.25)
    /// How fast the shortest latency is forgotten, in ticks per tick.
    private static let drift = 0.005
    /// In ticks, in addition to the shortest latency.
    private static let applyTime: Double = 10

    private let bounds: ClosedRange<Int>
    /// The cost completed per tick, as a moving average.
    private var rate = 0.0
    private var shortestLatency: Double?
    /// The cost and the ticks of the engine's last few runs, as moving sums.
    private var runs: (cost: Double, ticks: Double) = (0, 0)

    init(bounds: ClosedRange<Int>) {
        self.bounds = bounds
    }

    private var size: Int { min(max(Int(rate * period), bounds.lowerBound), bounds.upperBound) }

    /// Runs that take less than a tick in all say more about thread switches than about the engine.
    private var ordinarySize: Int {
        guard runs.ticks >= 1 else { return size }
        return min(size, 1 + Int(runs.cost / runs.ticks * (Self.applyTime + (shortestLatency ?? 0))))
    }

    private var period: Double { (1 + Self.queueing.part) * (shortestLatency ?? 0) + Self.queueing.ticks }
    /// The average spans several groups of writes, or each would make room for a larger one.
    private var span: Double { 2 * period + 10 }

    mutating func complete(cost: Int, latency: NodeDuration) {
        shortestLatency = min(Double(latency.ticks), shortestLatency ?? .infinity)
        rate += Double(cost) / span
    }

    /// Records a run of the engine, which has completed writes of this cost.
    mutating func noteRun(cost: Int, nanoseconds: UInt64) {
        let ticks = Double(nanoseconds) / Double(NodeClock.tickMilliseconds * 1_000_000)
        runs = (0.75 * runs.cost + Double(cost), 0.75 * runs.ticks + ticks)
    }

    mutating func tick() {
        // The smallest window causes hardly any queue, so longer latencies then mean a slower disk or link.
        if size == bounds.lowerBound { shortestLatency? += Self.drift }
        rate -= rate / span
    }

    /// Whether another write of this class may be released. It may be larger than what is left of the window.
    func admits(_ class: WriteCost.Class, inFlight: WriteLoad) -> Bool {
        switch `class` {
        case .reserved: inFlight.reserved < size
        case .small: inFlight.ordinary < ordinarySize || inFlight.small < ordinarySize / 4
        case .bulk: inFlight.ordinary < ordinarySize
        }
    }
}
