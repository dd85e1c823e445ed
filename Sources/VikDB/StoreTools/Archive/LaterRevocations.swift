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
            if rights.isAdmin, token.expiry == nil { hasAdmin = true }
        }
        let wasEnforced: Bool = restored.policy.mode == .enforce
        let isEnforced: Bool = later.policy.mode == .enforce
        if isEnforced, !wasEnforced { commands.append(.setMode(.enforce)) }
        locksOutAdmins = (wasEnforced || isEnforced) && !hasAdmin
    }
}

/// The access tokens of a later state, as far as an archive shows them.
package struct LaterTokens {
    package private(set) var tokens: TokenTable
    private(set) var index: LogIndex
    /// False if entries are missing, which may have revoked more.
    package internal(set) var isComplete: Bool = true

    package init(_ tokens: TokenTable, at index: LogIndex) {
        self.tokens = tokens
        self.index = index
    }

    package mutating func apply(_ entry: Entry) throws(WireError) {
        if entry.index != index + 1 { isComplete = false }
        if entry.kind == .token {
            let command = try TokenCommand(from: entry.payload)
            let outcome: TokenOutcome = tokens.apply(command, at: entry.index, level: .newest)
            // The rotation began in a gap, so its new secret is unknown, and the old one is withdrawn.
            if case .finishRotation(let name) = command, outcome == .notRotating, !isComplete {
                _ = tokens.apply(.delete(name: name), at: entry.index, level: .newest)
            }
        }
        index = entry.index
    }

    /// What another cluster's folder says about `tokens`.
    ///
    /// That cluster may have begun with an older state of this one, and been given up. So only its own changes count.
    ///
    /// - Parameters:
    ///   - first: the tokens of the folder's oldest backup.
    ///   - ownEnd: the last index of the cluster that `tokens` are from.
    /// - Returns: the tokens as that cluster has changed them, and the names of those that it never had.
    package func changes(to tokens: TokenTable, since first: TokenTable, after ownEnd: LogIndex)
        -> (tokens: TokenTable, unknown: [String])
    {
        var unknown: [String] = []
        let changed: [Token] = tokens.all.compactMap { token in
            if let newest = self.tokens[token.name], newest.id == token.id {
                return newest.changedAt > ownEnd ? newest : token
            }
            if first[token.name]?.id == token.id { return nil }
            unknown.append(token.name)
            return token
        }
        let hasOwnMode: Bool = self.tokens.policy.enforcementChangedAt > ownEnd
        return (TokenTable(hasOwnMode ? self.tokens.policy : tokens.policy, changed), unknown)
    }
}
