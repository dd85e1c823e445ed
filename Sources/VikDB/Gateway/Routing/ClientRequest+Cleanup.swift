import VikService
import VikWire

/// Removes what a request must not leave behind, and stops it once its client has left.
extension ClientRequest {
    /// Call this when the request ends, even if its client has left. Nobody waits for the outcome.
    func cleanUp() {
        if let transaction = handler.takeCleanup() { submitUnattended(transaction) }
        // A success that is sent has taken these already.
        for transaction in handler.takeUndo() { submitUnattended(transaction) }
    }

    /// Keeps a request of several steps from acting for a client that has left.
    ///
    /// - Throws: a response if `step` is a write, or a success that is taken back instead.
    func checkClient(before step: RequestStep, hasLeft: @autoclosure () -> Bool) throws(HTTPFailure) {
        switch step {
        case .propose where isForLeader && !handler.finishesWithoutClient && hasLeft(): throw .givenUp
        case .respond where dialect.needsCleanup:
            let undo = handler.takeUndo()
            guard !undo.isEmpty, hasLeft() else { return }
            for transaction in undo { submitUnattended(transaction) }
            throw .givenUp
        default: break
        }
    }

    private func submitUnattended(_ transaction: Transaction) {
        // It has a few keys, so it fits into an entry.
        guard var proposal = try? context.seal(context.forwarding(.transaction(transaction))) else { return }
        proposal.stamp = access?.stamp ?? .none
        context.host.service.write(proposal, for: Caller(ReplySink { _ in }, requestID: 0))
    }
}
