import VikPlatform
import VikWire

/// Access tokens, and the mode in which they are checked.
extension StateMachine {
    func applyTokenCommand(_ command: TokenCommand, at index: LogIndex, in engine: Engine, _ writer: inout Writer)
        throws(StorageError)
        -> CommandResult
    {
        var evaluation = try beginEvaluation(at: index, in: engine, &writer)
        if case .delete(let name) = command, evaluation.level >= .history, let token = tokens.token(named: name) {
            // History still shows the name as the author of earlier versions.
            evaluation.set(.deletedToken(token.id), Array(name.utf8))
        }
        let outcome = tokens.apply(command, at: index)
        if outcome == .done, let name = command.name { evaluation.set(.token(name), tokens.token(named: name)?.bytes) }
        evaluation.set(.tokenPolicy, tokens.policy.bytes)
        write(evaluation, nil, in: engine, &writer)
        return .token(outcome)
    }
}
