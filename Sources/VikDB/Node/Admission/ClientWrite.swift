import NIOCore
import VikPlatform
import VikService
import VikWire

/// A client's write that has not been proposed or forwarded yet.
struct ClientWrite {
    var proposal: Proposal
    let caller: Caller<WriteOutcome>
    var cost: WriteCost
    /// When it arrived: the tick and, for metrics, the time on ``MonotonicClock``.
    let tick: NodeInstant
    let since = MonotonicClock.now
}
