import DequeModule
import VikPlatform
import VikStorage
import VikWire

/// Computes the results of a leader's renewals while they are being replicated, so that their replies need not wait for
/// the engine (invariant 53). Confined to the node's loop.
///
/// It looks at the log only when a renewal has been proposed, so other writes pay nothing for it. The records of the
/// leases may be cold. They are read on the fetch lane, where no client's work is queued.
struct RenewalPredictor {
    /// Leaves half of the lane's threads to followers and expiry.
    private static let maxJobs: Int = 4
    /// A job takes no more renewals once it has this many leases.
    private static let leasesPerJob: Int = 1_000

    private let lanes: NodeLanes
    /// The term in which this node last led. Its log only grew during that term.
    private var term: Term = 0
    /// The last entry that ``hazards`` covers.
    private var examined: LogIndex = 0
    private var hazards = LeaseHazards()
    /// The renewals that no job has taken yet, and the results that await their commit. Both are in log order.
    private var waiting: Deque<UnappliedRenewal> = []
    private var predictions: Deque<RenewalPrediction> = []
    private var jobs: Int = 0

    init(lanes: NodeLanes) {
        self.lanes = lanes
    }

    var hasWork: Bool { !waiting.isEmpty || !predictions.isEmpty }

    /// Examines the unapplied entries that are new since the last call. Call this after proposing renewals.
    mutating func examineLog(of core: borrowing RaftCore, applied: LogIndex) {
        if term != core.term {
            term = core.term
            examined = 0
            hazards = LeaseHazards()
            waiting = []
        }
        hazards.forget(through: applied)
        var first = max(examined, applied) + 1
        if first < core.firstCachedIndex {
            first = core.firstCachedIndex
            hazards.skip(through: first - 1)
        }
        examined = core.lastIndex
        // An entry at or after the first cached index is cached.
        for entry in core.cachedEntries(from: first, through: examined, maxBytes: .max, maxCount: .max)! {
            if let renewal = hazards.examine(entry), renewal.term == term { waiting.append(renewal) }
        }
    }

    /// Starts jobs for the renewals that are still unapplied. Each ends with ``JobResult/renewalsPredicted(_:)``.
    mutating func startJobs(applied: LogIndex) {
        while let first = waiting.first, first.index <= applied { waiting.removeFirst() }
        while jobs < Self.maxJobs, !waiting.isEmpty {
            jobs += 1
            let renewals = takeRenewalsForJob()
            lanes.runRead(.fetch) { [hazards, engine = lanes.engine] () throws(StorageError) in
                .job(.renewalsPredicted(try hazards.predict(renewals, from: engine.view())))
            } onError: { _ in
                .job(.renewalsPredicted([]))
            }
        }
    }

    private mutating func takeRenewalsForJob() -> [UnappliedRenewal] {
        var renewals: [UnappliedRenewal] = []
        var leases = 0
        while leases < Self.leasesPerJob, let renewal = waiting.popFirst() {
            renewals.append(renewal)
            leases += renewal.leases.count
        }
        return renewals
    }

    mutating func finishJob(_ results: [RenewalPrediction]) {
        jobs -= 1
        for result in results {
            let position = predictions.partitioningIndex { $0.index > result.index }
            predictions.insert(result, at: position)
        }
    }

    /// Removes and returns the next prediction whose entry is committed.
    mutating func popCommitted(in core: borrowing RaftCore) -> RenewalPrediction? {
        while let first = predictions.first, first.index <= core.commit {
            predictions.removeFirst()
            // The entry at this index may be another leader's.
            if core.termOfEntry(at: first.index) == first.term { return first }
        }
        return nil
    }
}
