import VikNode
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// A write that a scenario has sent. Bound to its simulation.
package final class SubmittedWrite {
    fileprivate let client = SimulatedSink()
    private var received: AnyOutcome?

    /// Nil until the node has replied.
    package var outcome: AnyOutcome? {
        if let reply = client.replies.takeAll().first { received = reply.outcome }
        return received
    }
}

/// Renewals that get their reply before they are applied (invariant 53).
extension Simulation {
    /// Checks the early replies of a turn against the committed log, whatever kind of client they go to.
    func checkEarlyReplies(of process: SimulatedProcess) {
        for reply in process.earlyReplies.takeAll() {
            coverage[.earlyRenewals] += 1
            let renewal = "\(process.node.nodeName) replies early to renewal \(reply.index)"
            guard oracle.committedEntry(at: reply.index)?.term == reply.term else {
                return fail("\(renewal), which is not committed")
            }
            let expected = oracle.model.leaseOutcomes[reply.index]
            guard reply.outcome == expected else {
                return fail("\(renewal) with \(reply.outcome), but its result is \(String(describing: expected))")
            }
            process.promisedOutcomes[reply.index] = reply.outcome
        }
    }

    /// Checks them again once the node's own engine has a result.
    func checkEarlyReplies(of process: SimulatedProcess, against run: AppliedRun) {
        guard !process.promisedOutcomes.isEmpty else { return }
        for (offset, result) in run.results.reversed().enumerated() {
            let index = run.through - offset
            guard let promised = process.promisedOutcomes.removeValue(forKey: index) else { continue }
            if result != .leased(promised) {
                fail("renewal \(index) got \(promised) early, but is applied as \(String(describing: result))")
            }
        }
    }

    /// Sends any write to a node, which may forward it. It must not change a key, because no history records it.
    package func submit(_ proposal: Proposal, at position: Int) -> SubmittedWrite {
        let write = SubmittedWrite()
        var proposal = proposal
        proposal.mayBeForwarded = true
        guard let process = nodes[position].process else { preconditionFailure("requests go to a running node") }
        arrive(.request(.write(proposal, write.client.sink.caller(1))), at: process)
        return write
    }
}
