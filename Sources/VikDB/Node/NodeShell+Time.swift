import VikWire

/// The leader's side of the cluster's clock.
extension NodeShell {
    private static let renewal = Proposal(LeaseCommand.renew([1]))

    /// Called once per tick, after all renewals received so far have been proposed.
    func keepTime() {
        guard core.isLeader, level >= .lifetimes else { return }
        let isServing =
            core.leadsMajority && !core.isTransferringLeadership && refusalOfWrite(Self.renewal) == nil
        countTime(isServing: isServing)
        // Earlier leaders' clock entries must be applied first.
        guard phase == .running, core.termOfEntry(at: applied) == core.term else { return }
        switch time.step(applied: applied, firstNew: lanes.engine.takeFirstNewDeadline()) {
        case .look(let place):
            let (served, term) = (time.served, core.term)
            lanes.run(.read) { [engine = lanes.engine] () throws(StorageError) in
                let listed = try engine.view().deadlines(
                    from: place, after: served, in: term, limit: Timekeeper.maxEnds, maxBytes: Timekeeper.maxEndBytes)
                return .deadlines(listed, in: term)
            }
        case .say(let due): sayTime(due)
        case nil: break
        }
    }

    func foundDeadlines(_ listed: ListedDeadlines, in term: Term) {
        guard let late = time.found(listed, in: term) else { return }
        status.metrics.endsLateMilliseconds = late
    }

    /// Proposes a clock entry with the current time. Lifetimes in later entries count from that time.
    func sayTime(_ due: [Deadline] = []) {
        countTime(isServing: nil)
        guard let (index, _) = core.propose([Proposal(ClockEntry(served: time.served, due: due))]) else { return }
        time.hasSaid(ending: due.isEmpty ? nil : index)
    }

    /// - Parameter isServing: nil if unchanged.
    private func countTime(isServing: Bool?) {
        let lost = time.count(to: clock(), in: core.term, isServing: isServing)
        status.metrics.clockStandstillNanoseconds += lost
    }
}
