import VikStorage
import VikWire

/// What a restored state must lose, so that it allows nothing that a later state forbids (invariant 61).
package struct LaterRevocations: Equatable {
    /// They leave each token with the secrets and rights that it has in both states.
    package private(set) var commands: [TokenCommand] = []
    /// Whether tokens are then enforced, and none of them is an admin's.
    package let locksOutAdmins: Bool

    package init(of restored: TokenTable, in later: TokenTable) {
        var hasAdmin: Bool = false
        for token in restored.all {
            // A token that was deleted and created again is another one.
            let successor: Token? = later[token.name].flatMap { $0.id == token.id ? $0 : nil }
            let secrets: [SecretHashes] = token.secrets.filter { successor?.secrets.contains($0) == true }
            guard let successor, !secrets.isEmpty else {
                commands.append(.delete(name: token.name))
                continue
            }
            if secrets != token.secrets {
                let keepsOld: Bool = secrets[0] == token.secrets[0]
                commands.append(keepsOld ? .cancelRotation(name: token.name) : .finishRotation(name: token.name))
            }
            let rights: Rights = token.rights.intersection(successor.rights)
            if rights != token.rights { commands.append(.update(name: token.name, rights)) }
            if rights.isAdmin { hasAdmin = true }
        }
        let wasEnforced: Bool = restored.policy.mode == .enforce
        let isEnforced: Bool = later.policy.mode == .enforce
        if isEnforced, !wasEnforced { commands.append(.setMode(.enforce)) }
        locksOutAdmins = (wasEnforced || isEnforced) && !hasAdmin
    }
}
