import VikPlatform
import VikWire

/// Access tokens, and the mode in which they are checked.
extension StateMachine {
    func changeTokens(_ command: TokenCommand, in view: EngineView, _ state: inout ApplyState) throws(StorageError)
        -> EntryUpdate
    {
        var evaluation = try beginEvaluation(in: view, &state)
        if case .delete(let name) = command, evaluation.level >= .history, let token = tokens.token(named: name) {
            // History still shows the name as the author of earlier versions.
            evaluation.set(.deletedToken(token.id), Array(name.utf8))
        }
        let outcome = tokens.apply(command, at: evaluation.index, level: evaluation.level)
        if outcome == .done, let name = command.name { evaluation.set(.token(name), tokens.token(named: name)?.bytes) }
        evaluation.set(.tokenPolicy, tokens.policy.bytes)
        return EntryUpdate(evaluation, result: .token(outcome))
    }
}
