import VikWire

/// The cluster's tokens and mode as of one entry.
package struct TokenTable: Sendable {
    /// For this long a token that has expired stays, so that its users learn why it fails.
    private static let expiredTokenMemory: Duration = .seconds(86_400)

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

    package var hasPermanentAdmin: Bool { tokens.values.contains(where: \.isPermanentAdmin) }

    /// The expired tokens that a command removes: its namesake, and one more, so that they never pile up.
    package func displaced(by command: TokenCommand) -> [Token] {
        guard case .createDated(let name, _, _, let dating) = command else { return [] }
        let namesake: Token? = tokens[name]
        guard namesake?.hasExpired(at: dating.time) != false else { return [] }
        let memory: Duration = count < Token.maxCount ? Self.expiredTokenMemory : .zero
        let forgotten = tokens.values.filter { token in
            token.name != name && token.expiry.map { $0.adding(memory) <= dating.time } == true
        }
        return [namesake, forgotten.min { $0.id.rawValue < $1.id.rawValue }].compactMap(\.self)
    }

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
        for token in displaced(by: command) { remove(token) }
        let existing = command.name.flatMap { tokens[$0] }
        switch (command, existing) {
        case (.setMode(let mode), _):
            let wasEnforced = policy.mode == .enforce
            let isEnforced = mode == .enforce
            if isEnforced != wasEnforced { policy.enforcementChangedAt = index }
            policy.mode = mode
        case (.create, .some), (.createDated, .some): return .exists
        case (.create(let name, let secret, let rights), nil),
            (.createDated(let name, let secret, let rights, _), nil):
            guard count < Token.maxCount else { return .tooMany }
            var token = Token(name: name, id: TokenID(createdAt: index), rights: rights, secret: secret)
            if case .createDated(_, _, _, let dating) = command { token.expiry = dating.expiry }
            store(token)
        case (_, nil): return .notFound
        case (.update(_, let rights), var token?):
            if !token.rights.includes(rights) { token.grantedAt = index }
            token.rights = rights
            token.changedAt = index
            store(token)
        case (.delete, let token?): remove(token)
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

    private mutating func remove(_ token: Token) {
        tokens[token.name] = nil
        names[token.id] = nil
    }

    private mutating func store(_ token: Token) {
        tokens[token.name] = token
        names[token.id] = token.name
    }
}
