import VikWire

/// The cluster's tokens and mode as of one entry.
package struct TokenTable: Sendable {
    package private(set) var policy: TokenPolicy
    private var tokens: [String: Token] = [:]
    private var names: [TokenID: String] = [:]

    package init(_ policy: TokenPolicy = TokenPolicy(), _ all: [Token] = []) {
        self.policy = policy
        for token in all { store(token) }
    }

    package var count: Int { tokens.count }

    /// In the order of their names.
    package var all: [Token] { tokens.values.sorted { $0.name < $1.name } }

    package subscript(name: String) -> Token? { tokens[name] }

    package func name(of id: TokenID) -> String? { names[id] }

    /// Whether a request with this stamp would still be allowed.
    package func honors(_ stamp: AuthorizationStamp) -> Bool {
        guard stamp.version < policy.version else { return true }
        guard stamp.version >= policy.enforcementChangedAt else { return false }
        guard stamp.token.isStored else { return true }
        guard let name = names[stamp.token], let token = tokens[name] else { return false }
        return token.changedAt <= stamp.version
    }

    package mutating func apply(_ command: TokenCommand, at index: LogIndex, level: Level) -> TokenOutcome {
        let outcome: TokenOutcome = apply(command, at: index)
        // The records of lower levels have one field for both.
        if level < .safeDefaults, let name = command.name, let token = tokens[name] {
            tokens[name]?.grantedAt = token.changedAt
        }
        return outcome
    }

    private mutating func apply(_ command: TokenCommand, at index: LogIndex) -> TokenOutcome {
        policy.version = index
        let existing = command.name.flatMap { tokens[$0] }
        switch (command, existing) {
        case (.setMode(let mode), _):
            let wasEnforced = policy.mode == .enforce
            let isEnforced = mode == .enforce
            if isEnforced != wasEnforced { policy.enforcementChangedAt = index }
            policy.mode = mode
        case (.create, .some): return .exists
        case (.create(let name, let secret, let rights), nil):
            guard count < Token.maxCount else { return .tooMany }
            store(Token(name: name, id: TokenID(createdAt: index), rights: rights, secret: secret))
        case (_, nil): return .notFound
        case (.update(_, let rights), var token?):
            if !token.rights.includes(rights) { token.grantedAt = index }
            token.rights = rights
            token.changedAt = index
            store(token)
        case (.delete, let token?):
            tokens[token.name] = nil
            names[token.id] = nil
        case (.beginRotation(_, let secret), var token?):
            guard !token.isRotating else { return .alreadyRotating }
            token.secrets.append(secret)
            store(token)
        case (.finishRotation, let token?): return endRotation(of: token, keeping: 1, at: index)
        case (.cancelRotation, let token?): return endRotation(of: token, keeping: 0, at: index)
        }
        return .done
    }

    /// - Parameter position: the secret that stays valid: 0 for the old one, 1 for the new one.
    private mutating func endRotation(of token: Token, keeping position: Int, at index: LogIndex) -> TokenOutcome {
        guard token.isRotating else { return .notRotating }
        var token = token
        token.secrets = [token.secrets[position]]
        token.changedAt = index
        store(token)
        return .done
    }

    private mutating func store(_ token: Token) {
        tokens[token.name] = token
        names[token.id] = token.name
    }
}
