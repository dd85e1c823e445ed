#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension VikClient {
    /// A lease expires unless it is renewed in time, and its keys are deleted with it.
    public struct Lease: Hashable, Sendable {
        public let id: UInt64

        public init(id: UInt64) { self.id = id }
    }

    /// An element of ``leases()``.
    public struct LeaseStatus: Hashable, Sendable {
        public let lease: Lease
        public let ttl: Duration
        /// Rounded up to whole seconds.
        public let expiresIn: Duration
        /// The name of the token that granted it, `(root)` or `(deleted)`. Only admin tokens are told.
        public let owner: String?
    }

    /// Creates a lease that you renew yourself. ``withLease(ttl:_:)`` does that for you.
    public func grantLease(ttl: Duration) async throws -> Lease {
        struct Grant: Decodable {
            let id: UInt64
        }
        var request = APIRequest(.post, "/lease", fields: OperationBody().expiring(.after(ttl)).write)
        // A duplicate has no keys, and expires.
        request.mayRepeat = true
        return Lease(id: try await send(request, for: Grant.self).id)
    }

    /// Restarts a lease's time to live. Throws ``VikError/Code/leaseNotFound`` if it has already ended.
    public func renew(_ lease: Lease) async throws {
        guard try await renew(all: [lease]).isEmpty else {
            throw VikError(.leaseNotFound, "lease \(lease.id) has expired or was revoked")
        }
    }

    /// Renews leases in one request, and returns those that had already ended.
    public func renew(all leases: [Lease]) async throws -> [Lease] {
        try await send(.renew(leases), for: RenewalResponse.self).gone.map(Lease.init)
    }

    /// Ends a lease and deletes its keys. Revoking a lease that has already ended succeeds.
    public func revoke(_ lease: Lease) async throws {
        do {
            _ = try await send(.revoke(lease), for: RevocationResponse.self)
        } catch let error as VikError where error.code == .leaseNotFound {}
    }

    /// Like ``revoke(_:)``, but throws ``VikError/Code/leaseNotFound`` if the lease has already ended.
    public func revoke(existing lease: Lease) async throws {
        var request = APIRequest.revoke(lease)
        // A retry would not find the lease.
        request.mayRepeat = false
        _ = try await send(request, for: RevocationResponse.self)
    }

    /// The leases that the token may see, by id. Generated ids rise with time.
    public func leases() async throws -> [LeaseStatus] {
        struct Page: Decodable {
            struct Item: Decodable {
                let id: UInt64
                let ttl: Double
                let expiresIn: UInt32
                let owner: String?
            }

            let leases: [Item]
            let nextPath: String?
        }
        var leases: [LeaseStatus] = []
        var next: String? = "/lease"
        while let path = next {
            let page = try await send(APIRequest(.get, path), for: Page.self)
            for item in page.leases {
                guard let ttl = Int64(exactly: (item.ttl * 1_000).rounded()), ttl >= 0 else {
                    throw VikError.unexpectedResponse()
                }
                leases.append(
                    LeaseStatus(
                        lease: Lease(id: item.id), ttl: .milliseconds(ttl), expiresIn: .seconds(item.expiresIn),
                        owner: item.owner)
                )
            }
            next = page.nextPath
        }
        return leases
    }

    /// The keys that are attached to a lease. Throws ``VikError/Code/leaseNotFound`` if it has ended.
    public func keys(of lease: Lease) async throws -> [VikBytes] {
        struct Body: Decodable {
            let keys: [Data]
        }
        return try await send(APIRequest(.get, "/lease/\(lease.id)"), for: Body.self).keys.map(\.vikBytes)
    }

    /// Runs `body` with a lease that is renewed in the background, and revokes it afterwards.
    ///
    /// If renewals fail, `body` is cancelled a fifth of `ttl` before the lease can expire. A revocation by someone else
    /// is noticed at the next renewal. Either way the call throws ``VikError/Code/leaseLost`` once `body` has returned.
    public func withLease<Value: Sendable>(
        ttl: Duration = .seconds(30), @_inheritActorContext _ body: @escaping @Sendable (Lease) async throws -> Value
    ) async throws -> Value {
        let keeper = try await LeaseKeeper(self, ttl: ttl)
        return try await keeper.hold(orThrow: .leaseLost) { try await body(keeper.lease) }
    }
}

private struct RevocationResponse: Decodable {
    let deleted: Int
}

struct RenewalResponse: Decodable {
    let gone: [UInt64]
}

extension APIRequest {
    static func renew(_ leases: [VikClient.Lease]) -> APIRequest {
        var request = APIRequest(.post, "/lease/renew", json: ["ids": leases.map(\.id)])
        request.mayRepeat = true
        return request
    }

    static func revoke(_ lease: VikClient.Lease) -> APIRequest {
        var request = APIRequest(.delete, "/lease/\(lease.id)")
        request.mayRepeat = true
        return request
    }
}
