import VikPlatform
import VikWire

extension StateMachine {
    /// - Parameter along: the transaction's reads, if the client sent it to this node.
    func runTransaction(
        _ transaction: Transaction, _ along: TransactionReads?, by author: TokenID?, in view: EngineView,
        _ state: inout ApplyState, _ gaps: inout KeyGaps
    ) throws(StorageError) -> EntryUpdate {
        var evaluation = try beginEvaluation(in: view, &state, for: transaction.principal)
        // Swapped in and out, because copying the gaps would cost more than they save.
        swap(&evaluation.gaps, &gaps)
        let decision: Decision
        do {
            // Also after a failed read: readers keep the gaps that were published, and later puts must fill those.
            defer { swap(&evaluation.gaps, &gaps) }
            decision = try evaluation.decideOnce(transaction, along)
        }
        state.clientWrites += UInt64(evaluation.writes.count)
        let effects = TransactionEffects(decision, puts: evaluation.puts)
        let result = CommandResult.decided(decision, evaluation.results)
        return EntryUpdate(evaluation, result: result, effects: effects, author: author)
    }
}
