import DequeModule
import VikWire

/// Decides how much a leader's proposed renewals count against their ``WriteWindow``. They leave it when they are
/// committed, so that a slow engine holds up no later renewal, unless too many are waiting for that engine.
struct RenewalBacklog {
    /// The cost of renewing about 100,000 leases. The engine applies that many in under a second.
    private static let maxCommittedCost: Int = 100 << 20

    /// The renewals of each group of entries that is not committed yet, in log order.
    private var uncommitted: Deque<(last: LogIndex, cost: Int)> = []
    private var uncommittedCost: Int = 0

    /// - Parameter unappliedCost: of all renewals that are proposed and not applied.
    func load(unappliedCost: Int) -> Int { max(uncommittedCost, unappliedCost - Self.maxCommittedCost) }

    mutating func noteProposed(cost: Int, through last: LogIndex) {
        uncommitted.append((last, cost))
        uncommittedCost += cost
    }

    mutating func noteCommitted(through index: LogIndex) {
        while let group = uncommitted.first, group.last <= index {
            uncommitted.removeFirst()
            uncommittedCost -= group.cost
        }
    }
}
