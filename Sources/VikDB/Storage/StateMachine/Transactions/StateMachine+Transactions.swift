import VikPlatform
import VikWire

/// Applies transactions.
extension StateMachine {
    /// Evaluates a transaction, applies the result, and writes a node-local record of its effects.
    ///
    /// - Parameters:
    ///   - along: the transaction's reads, if the client sent it to this node.
    ///   - reads: incremented by the number of keys looked up.
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged. Nothing may be applied then.
    func applyTransaction(
        _ transaction: Transaction, _ along: TransactionReads?, at index: LogIndex, by author: TokenID?,
        in engine: Engine, _ writer: inout Writer, _ reads: inout Int
    ) throws(StorageError) -> CommandResult {
        var evaluation = try beginEvaluation(at: index, in: engine, &writer, for: transaction.principal)
        // Swapped in and out, because copying the gaps would cost more than they save.
        swap(&evaluation.gaps, &writer.gaps)
        let decision = try evaluation.decideOnce(transaction, along)
        swap(&evaluation.gaps, &writer.gaps)
        // Large results end the run early too, because all of them wait in memory until their clients take them.
        reads += evaluation.resultBytes / TransactionEvaluation.bytesPerRead
        write(evaluation, TransactionEffects(decision, puts: evaluation.puts), by: author, in: engine, &writer)
        writer.stateMachine.clientWrites += UInt64(evaluation.writes.count)
        reads += evaluation.reads
        return .decided(decision, evaluation.results)
    }
}
