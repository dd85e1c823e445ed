import NIOCore
import VikPlatform
import VikWire

/// A renewal in the log that is not applied yet.
package struct UnappliedRenewal: Sendable {
    package let index: LogIndex
    package let term: Term
    let principal: Principal?
    package let leases: [LeaseID]
}

/// The result that the renewal with this index and term has if it is committed.
package struct RenewalPrediction: Sendable {
    package let index: LogIndex
    package let term: Term
    package let outcome: LeaseOutcome
}

/// The unapplied entries of one log that may end a lease. Together with a view, they show which renewals are certain
/// to succeed (invariant 53).
///
/// The owner must pass every entry after the applied index to ``examine(_:)`` or ``skip(through:)``, in order.
package struct LeaseHazards: Sendable {
    private enum Hazard {
        case revocation(LeaseID)
        /// Even if it lists no lease, it determines the time of later ones.
        case clock(served: ClusterDuration, Term, listed: [LeaseID])
    }

    /// In log order.
    private var hazards: [(index: LogIndex, hazard: Hazard)] = []
    /// An entry up to here may end any lease.
    private var unknownThrough: LogIndex = 0

    package init() {}

    /// Records that the entries up to `index` cannot be examined.
    package mutating func skip(through index: LogIndex) { unknownThrough = index }

    /// Forgets applied entries. Later predictions need a view at `index` or beyond.
    package mutating func forget(through index: LogIndex) {
        hazards.removeFirst(hazards.partitioningIndex { $0.index > index })
        unknownThrough = max(unknownThrough, index)
    }

    /// - Returns: the entry, if it is a renewal.
    package mutating func examine(_ entry: Entry) -> UnappliedRenewal? {
        do throws(WireError) {
            switch entry.kind {
            case .lease: return try examine(leaseEntry: entry)
            case .clock: add(try ClockEntry(from: entry.payload), of: entry)
            case .noOp, .configuration, .command, .transaction, .cleanup, .token, .history, .archive: break
            }
        } catch {
            skip(through: entry.index)
        }
        return nil
    }

    private mutating func examine(leaseEntry entry: Entry) throws(WireError) -> UnappliedRenewal? {
        var payload = entry.payload
        switch try LeaseCommand(from: payload) {
        case .renew(let leases):
            let principal = try Principal.remove(from: &payload)
            return UnappliedRenewal(index: entry.index, term: entry.term, principal: principal, leases: leases)
        case .end(let lease): hazards.append((entry.index, .revocation(lease)))
        case .grant, .grantChosen: break
        }
        return nil
    }

    private mutating func add(_ clock: ClockEntry, of entry: Entry) {
        var served = clock.served
        // A clock entry precedes each batch of renewals. One that lists no lease is implied by the next of its term.
        if case .clock(let earlier, entry.term, let listed)? = hazards.last?.hazard, listed.isEmpty {
            served = max(served, earlier)
            hazards.removeLast()
        }
        var listed: [LeaseID] = []
        for deadline in clock.due {
            if case .lease(let lease) = deadline.subject { listed.append(lease) }
        }
        hazards.append((entry.index, .clock(served: served, entry.term, listed: listed)))
    }

    /// The results of those renewals that are certain to renew all their leases. May wait for the disk.
    package func predict(_ renewals: [UnappliedRenewal], from view: EngineView) throws(StorageError)
        -> [RenewalPrediction]
    {
        guard view.index >= unknownThrough else { return [] }
        let ends = try firstPossibleEnds(of: renewals, after: view)
        var predictions: [RenewalPrediction] = []
        for renewal in renewals where renewal.index > view.index {
            let mayHaveEnded = renewal.leases.contains { ends[$0, default: .max] < renewal.index }
            guard !mayHaveEnded else { continue }
            var evaluation = TransactionEvaluation(view.state, at: view.index + 1, .newest)
            evaluation.principal = renewal.principal
            let outcome = try evaluation.carryOut(.renew(renewal.leases))
            // An unapplied entry may yet grant a lease that is missing.
            guard case .renewed(_, let gone) = outcome, gone.isEmpty else { continue }
            predictions.append(RenewalPrediction(index: renewal.index, term: renewal.term, outcome: outcome))
        }
        return predictions
    }

    /// For each lease of these renewals, the first entry after the view that may end it, if there is one.
    private func firstPossibleEnds(of renewals: [UnappliedRenewal], after view: EngineView) throws(StorageError)
        -> [LeaseID: LogIndex]
    {
        let renewed = Set(renewals.flatMap(\.leases))
        var ends: [LeaseID: LogIndex] = [:]
        var clock = try view.clock()
        var evaluation = TransactionEvaluation(view.state, at: view.index + 1, .newest)
        for (index, hazard) in hazards where index > view.index {
            switch hazard {
            case .revocation(let lease):
                if ends[lease] == nil { ends[lease] = index }
            case .clock(let served, let term, let listed):
                clock.advance(to: served, in: term)
                for lease in listed where renewed.contains(lease) && ends[lease] == nil {
                    // Unapplied renewals can only move this deadline further out.
                    guard let record = try evaluation.lease(lease), record.hasExpired(at: clock.time) else { continue }
                    ends[lease] = index
                }
            }
        }
        return ends
    }
}
