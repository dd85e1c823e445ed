import VikNetwork
import VikPlatform
import VikService
import VikWire

/// Who sent a request, according to this node's tokens.
final class Requester: Sendable {
    enum Kind {
        case anonymous
        case malformed
        /// The name is unknown or the secret wrong. This node may only be behind.
        case invalid
        case expired
        case valid
    }

    static let anonymous = Requester(.anonymous)
    static let malformed = Requester(.malformed)

    let kind: Kind
    /// Set only for a valid token.
    let token: Token?
    /// Set only if a token has this name. Any other name may be a secret in the wrong place, and is never logged.
    let name: String?
    /// Which of the token's secrets was sent, and the record of its use. The root token has no record.
    let secretPosition: Int
    let usage: TokenUsage.Secret?

    fileprivate init(
        _ kind: Kind, name: String? = nil, token: Token? = nil, secretPosition: Int = 0, usage: TokenUsage.Secret? = nil
    ) {
        self.secretPosition = secretPosition
        self.usage = usage
        self.kind = kind
        self.name = name
        self.token = token
    }

    var isRoot: Bool { token?.id == .root }
    var isAdmin: Bool { token?.rights.isAdmin == true }
    /// The name of a token whose secret the client did not know.
    var claimedName: String? { token == nil ? name : nil }
    /// Tells clients apart in limits, so that a wrong secret does not use up the real holder's share.
    var label: String {
        guard let token else { return "?" + (name ?? "") }
        return "\(token.id)"
    }
}

/// Finds the tokens of one event loop's requests. Bound to that loop.
final class Authenticator {
    /// Changes whenever a token, the mode or the root token does, and when a token that is in use expires.
    struct Generation: Equatable {
        fileprivate let version: LogIndex
        fileprivate let rootReplacements: Int
        fileprivate let expirations: Int
    }

    /// The caches are bounded, because a client can spell one token in many ways.
    private static let maxCached = 2 * Token.maxCount

    private let tokens: any TokenDirectory
    private let root: Rotating<Token?>?
    private var current: Generation?
    /// The earliest among the tokens that were found valid in this generation. Only then is the clock read.
    private var nextExpiry: UnixTime?
    private var expirations: Int = 0
    private(set) var policy = TokenPolicy()
    /// Valid headers, so that most requests need no SHA-256. Routes that accept sessions have their own.
    private var cached: [String: Requester] = [:]
    private var cachedWithSessions: [String: Requester] = [:]

    init(tokens: any TokenDirectory, root: Rotating<Token?>?) {
        self.tokens = tokens
        self.root = root
    }

    var rootToken: Token? { root?.current ?? nil }

    /// False until the cluster's first token entry.
    var isInUse: Bool { tokens.version > 0 }

    var isEnforcing: Bool {
        refresh()
        return policy.mode == .enforce
    }

    /// Brings ``policy`` up to date. Identities from another generation may no longer hold.
    @discardableResult
    func refresh() -> Generation {
        if let nextExpiry, nextExpiry <= WallClock.now { expirations += 1 }
        let generation = Generation(
            version: tokens.version, rootReplacements: root?.replacements ?? 0, expirations: expirations)
        if generation != current {
            nextExpiry = nil
            current = generation
            policy = tokens.policy
            cached = [:]
            cachedWithSessions = [:]
        }
        return generation
    }

    /// Call ``refresh()`` first.
    ///
    /// - Parameter acceptsSessions: also allows a header without a scheme, which is how clients send a session.
    func requester(of header: String?, acceptsSessions: Bool) -> Requester {
        guard let header else { return .anonymous }
        if let known = acceptsSessions ? cachedWithSessions[header] : cached[header] { return known }
        guard let credentials = Credentials(header: header) else { return .malformed }
        guard acceptsSessions || !credentials.isBare else { return .malformed }
        let requester = requester(of: credentials, acceptsSessions: acceptsSessions)
        guard requester.kind == .valid else { return requester }
        if cached.count + cachedWithSessions.count >= Self.maxCached {
            cached = [:]
            cachedWithSessions = [:]
        }
        if acceptsSessions { cachedWithSessions[header] = requester } else { cached[header] = requester }
        return requester
    }

    /// Only digests are compared, so the time that it takes reveals nothing about a secret.
    func requester(of credentials: Credentials, acceptsSessions: Bool) -> Requester {
        let digest = credentials.secret.digest
        // The root token and a stored one may have the same name.
        let candidates: [Token?] = [rootToken, tokens.token(named: credentials.name)]
        let named = candidates.compactMap(\.self).filter { $0.name == credentials.name }
        for token in named {
            let position = token.secrets.firstIndex { hashes in
                hashes.secret == digest || (acceptsSessions && hashes.session == digest)
            }
            guard let position else { continue }
            guard !token.hasExpired(at: WallClock.now) else { return Requester(.expired, name: token.name) }
            if let expiry = token.expiry { nextExpiry = min(expiry, nextExpiry ?? expiry) }
            let usage = token.id == .root ? nil : tokens.usage.secret(token.secrets[position], of: token.id)
            return Requester(.valid, name: token.name, token: token, secretPosition: position, usage: usage)
        }
        return Requester(.invalid, name: named.first?.name)
    }
}
