import VikPlatform
import VikWire

/// Access tokens, and the mode in which they are checked.
extension StateMachine {
    func changeTokens(_ command: TokenCommand, in view: EngineView, _ state: inout ApplyState) throws(StorageError)
        -> EntryUpdate
    {
        var evaluation = try beginEvaluation(in: view, &state)
        for token in tokens.removed(by: command) {
            // History still shows the name as the author of earlier versions.
            if evaluation.level >= .history { evaluation.set(.deletedToken(token.id), Array(token.name.utf8)) }
            if token.name != command.name { evaluation.set(.token(token.name), nil) }
        }
        let outcome = tokens.apply(command, at: evaluation.index, level: evaluation.level)
        if outcome == .done, let name = command.name { evaluation.set(.token(name), tokens.token(named: name)?.bytes) }
        evaluation.set(.tokenPolicy, tokens.policy.bytes)
        return EntryUpdate(evaluation, result: .token(outcome))
    }
}
