#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension VikClient {
    /// How a cluster treats tokens.
    public enum TokenMode: String, Sendable {
        case off
        /// Requests that ``enforce`` would deny are counted and logged, but served.
        case observe
        case enforce
    }

    /// A token without its secret.
    public struct TokenInfo: Hashable, Sendable {
        public let name: String
        /// Each is `read:PREFIX`, `write:PREFIX`, `history:PREFIX`, `metrics`, `backup` or `admin`. Prefixes are
        /// percent-encoded.
        public let rights: [String]
        /// Whether it has two secrets. Known only to ``tokens()``.
        public let isRotating: Bool
        /// Nil if it never expires, and zero once it has.
        public let expiresIn: Duration?
    }

    /// The result of ``tokenUsage()``. Nodes remember uses only while they run.
    public struct TokenUsage: Sendable {
        public struct Token: Sendable {
            public let info: TokenInfo
            /// For each secret, the old one first: when it was last used, or nil if no node knows of a use.
            public let lastUsed: [Date?]
        }

        public fileprivate(set) var tokens: [Token] = []
        /// Earlier uses may have been forgotten.
        public fileprivate(set) var trackedSince = Date.distantPast
        /// The members whose uses are missing.
        public fileprivate(set) var unreachable: [String] = []
    }

    /// Makes this client and all its copies send another token from their next request on, as a rotation needs. Watches
    /// and held locks continue.
    public func replaceToken(with token: String) throws {
        let token = try Self.checked(token: token)
        guard let current = try pool.get().dialer.token else {
            throw VikError(.invalidConfiguration, "only a client that was created with a token can replace it")
        }
        current.value = token
    }

    /// This client's token; nil if it has none.
    public func ownToken() async throws -> TokenInfo? {
        try await send(APIRequest(.get, "/auth/self"), for: TokenBody.self).info
    }

    public func tokenMode() async throws -> TokenMode {
        let mode = try await send(APIRequest(.get, "/auth/self"), for: ModeBody.self).mode
        guard let mode = TokenMode(rawValue: mode) else { throw VikError.unexpectedResponse() }
        return mode
    }

    /// Like all methods that manage tokens, this is for admins.
    public func setTokenMode(_ mode: TokenMode) async throws {
        try await send(APIRequest(.put, "/auth/mode", json: ModeBody(mode: mode.rawValue)))
    }

    /// - Returns: the token, as `NAME.SECRET`. The cluster cannot show it again.
    public func createToken(_ name: String, allowing rights: [String]) async throws -> String {
        try await createToken(name, allowing: rights, expiresAfter: nil)
    }

    /// - Parameter ttl: From one second to ten years. Its name can then be used again, and its leases run out.
    /// - Returns: the token, as `NAME.SECRET`. The cluster cannot show it again.
    public func createToken(_ name: String, allowing rights: [String], expiresAfter ttl: Duration?) async throws
        -> String
    {
        let request = APIRequest(.post, "/auth/tokens", json: TokenBody(name: name, allow: rights, ttl: ttl?.inSeconds))
        return try await send(request, for: SecretBody.self).token
    }

    /// Creates a token with a random secret of your own, of 32 to 128 characters. Repeating the call succeeds.
    public func createToken(_ name: String, allowing rights: [String], secret: String) async throws {
        try await createToken(name, allowing: rights, secret: secret, expiresAfter: nil)
    }

    /// The same for a token that expires. A repeated call does not extend its time.
    public func createToken(_ name: String, allowing rights: [String], secret: String, expiresAfter ttl: Duration?)
        async throws
    {
        let body = TokenBody(name: name, allow: rights, secret: secret, ttl: ttl?.inSeconds)
        var request = APIRequest(.post, "/auth/tokens", json: body)
        request.mayRepeat = true
        try await send(request)
    }

    /// Replaces a token's rights.
    public func updateToken(_ name: String, allowing rights: [String]) async throws {
        try await send(APIRequest(.put, Self.path(ofToken: name), json: TokenBody(allow: rights)))
    }

    public func deleteToken(_ name: String) async throws {
        try await send(APIRequest(.delete, Self.path(ofToken: name)))
    }

    /// Gives a token a second secret. Both are valid until the rotation is finished or cancelled.
    ///
    /// - Returns: the token with its new secret.
    public func beginRotation(ofToken name: String) async throws -> String {
        try await send(APIRequest(.post, Self.path(ofToken: name) + "/rotation"), for: SecretBody.self).token
    }

    /// Drops the old secret.
    public func finishRotation(ofToken name: String) async throws {
        try await send(APIRequest(.post, Self.path(ofToken: name) + "/rotation/finish"))
    }

    /// Drops the new secret.
    public func cancelRotation(ofToken name: String) async throws {
        try await send(APIRequest(.delete, Self.path(ofToken: name) + "/rotation"))
    }

    /// All tokens, by name.
    public func tokens() async throws -> [TokenInfo] {
        struct Page: Decodable {
            let tokens: [TokenBody]
            let nextPath: String?
        }
        var tokens: [TokenInfo] = []
        var next: String? = "/auth/tokens"
        while let path = next {
            let page = try await send(APIRequest(.get, path), for: Page.self)
            tokens += page.tokens.compactMap(\.info)
            next = page.nextPath
        }
        return tokens
    }

    /// All tokens, by name, with the time at which any member last saw each secret.
    public func tokenUsage() async throws -> TokenUsage {
        struct Page: Decodable {
            let tokens: [TokenBody]
            let trackedSince: Double
            let unreachable: [String]
            let nextPath: String?
        }
        var usage = TokenUsage()
        var next: String? = "/auth/tokens?last_used=true"
        while let path = next {
            var request = APIRequest(.get, path)
            // The node waits two seconds for each member that hangs.
            request.pollTime = .seconds(6)
            let page = try await send(request, for: Page.self)
            for token in page.tokens {
                guard let info = token.info, let times = token.lastUsed else { throw VikError.unexpectedResponse() }
                let dates: [Date?] = times.map { seconds in seconds.map(Date.init(timeIntervalSince1970:)) }
                usage.tokens.append(TokenUsage.Token(info: info, lastUsed: dates))
            }
            usage.trackedSince = max(usage.trackedSince, Date(timeIntervalSince1970: page.trackedSince))
            usage.unreachable += page.unreachable.filter { !usage.unreachable.contains($0) }
            next = page.nextPath
        }
        return usage
    }

    private static func path(ofToken name: String) throws(VikError) -> String {
        guard !name.isEmpty, name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber) || "-_".contains($0) }) else {
            throw VikError(.badRequest, "a token's name has only letters, digits, \"-\" and \"_\"")
        }
        return "/auth/tokens/" + name
    }
}

private struct TokenBody: Codable {
    var name: String?
    var allow: [String]
    var secret: String?
    var ttl: Double?
    var expiresIn: UInt64?
    var rotating: Bool?
    var lastUsed: [Double?]?

    var info: VikClient.TokenInfo? {
        name.map {
            .init(name: $0, rights: allow, isRotating: rotating ?? false, expiresIn: expiresIn.map { .seconds($0) })
        }
    }
}

extension Duration {
    fileprivate var inSeconds: Double { self / .seconds(1) }
}

private struct ModeBody: Codable {
    let mode: String
}

private struct SecretBody: Decodable {
    let token: String
}
