import VikNetwork
import VikWire

/// Turns a write that is allowed into what the node gets.
extension RequestContext {
    /// - Throws: a 413 if it does not fit into an entry.
    func seal(_ write: Write) throws(HTTPFailure) -> Proposal {
        do throws(Write.Excess) {
            return try write.sealed(sha256: SHA256.digest)
        } catch {
            throw failure(error)
        }
    }

    /// - Throws: a 413 if it no longer fits into an entry.
    func reseal(_ proposal: inout Proposal, for principal: Principal?) throws(HTTPFailure) {
        do throws(Write.Excess) {
            try proposal.reseal(for: principal)
        } catch {
            throw failure(error)
        }
    }

    private func failure(_ excess: Write.Excess) -> HTTPFailure {
        switch excess {
        // The parsers of all other bodies keep them within the limit.
        case .body: .tooLarge("with \"ttl\" the batch is too large", limits.batch)
        case .idempotencyKey: .tooLarge("with \"Idempotency-Key\" the request is too large", limits.batch)
        case .principal: .tooLarge("with a token the request is too large", limits.batch)
        }
    }
}
