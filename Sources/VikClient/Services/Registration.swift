/// A key on a lease of its own. Call one method at a time.
///
/// A lock must be given up when in doubt. A registration does the opposite, or an outage of the cluster would remove
/// every service: it keeps its lease until the cluster reports that it is gone.
package actor Registration {
    package enum Event: Sendable {
        case registered
        /// It will be retried.
        case failed(VikError)
        case recovered
        case warning(String)
    }

    private let key: VikBytes
    private let value: VikBytes
    private let ttl: Duration
    /// How long an outage must last to be reported.
    private let outageDelay: Duration
    /// Gives each endpoint one attempt per request.
    private let db: VikClient
    private let pool: RouterPool
    private let report: @Sendable (Event) -> Void
    private var lease: VikClient.Lease?
    /// Whether the key has ever been stored.
    private var hasRegistered: Bool = false
    /// Whether the last read found the key on another lease, or on none.
    private var isReplaced: Bool = false
    private var log = FailureLog()

    package init(
        key: VikBytes, value: VikBytes, ttl: Duration, db: VikClient, report: @escaping @Sendable (Event) -> Void
    ) throws(VikError) {
        pool = try db.pool.get()
        self.report = report
        self.key = key
        self.value = value
        self.ttl = ttl
        outageDelay = db.timeout
        var impatient = db.withTimeout(.zero).withoutIdempotencyKey().using(.registrations)
        impatient.attemptTimeouts.isStrict = false
        // A renewal has two thirds of the time to live, which is then enough to get past three hung nodes.
        impatient.attemptTimeouts.maxAttempt = min(db.attemptTimeouts.maxAttempt, ttl / 5)
        self.db = impatient
    }

    /// Keeps the key stored until the task is cancelled.
    ///
    /// - Throws: a permanent rejection, if the key has never been stored.
    package func maintain() async throws {
        while true {
            let start = ContinuousClock.now
            let hasSucceeded = try await attempt { try await self.refresh() }
            try await sleep(until: start + (hasSucceeded ? ttl / 3 : Self.retryInterval()))
        }
    }

    /// Revokes the lease, and retries that until the task is cancelled.
    package func withdraw() async throws {
        while lease != nil {
            let start = ContinuousClock.now
            let hasSucceeded = try await attempt { try await self.revoke(using: self.db) }
            if !hasSucceeded { try await sleep(until: start + Self.retryInterval()) }
        }
    }

    /// Revokes the lease if that is possible within three seconds. Of the five that a stop may take, that leaves one
    /// for printing the last message.
    ///
    /// - Returns: why it is left to expire; nil if it is gone.
    package func stop() async -> VikError? {
        let time = pool.facts.revocationTime
        var client = db.withTimeout(time)
        client.attemptTimeouts.maxAttempt = ClusterFacts.fullRevocationTime / 4
        do {
            try await limit(to: time) { [client] in
                try await self.inTurn { try await self.revoke(using: client) }
            }
            return nil
        } catch {
            let cause = error as? VikError ?? VikError(.unavailable, "\(error)")
            if cause.code == .unavailable { pool.facts.noteFailedRevocation(within: time) }
            if cause.isTemporary, let lease { pool.revokeEventually(lease) }
            return cause
        }
    }

    /// Renews the lease or gets a new one, and stores the key if it is missing.
    private func refresh() async throws {
        if let lease, try await db.renew(all: [lease]) == [lease] {
            self.lease = nil
            if hasRegistered { warn("the lease has expired or was revoked") }
        }
        let current = if let lease { lease } else { try await db.grantLease(ttl: ttl) }
        lease = current
        // Reads wait for a busy engine and renewals do not, so the read must not hold up the next renewal.
        try await limit(to: ttl / 3) { try await self.store(on: current) }
    }

    private func store(on lease: VikClient.Lease) async throws {
        // Also before the first write: a token that may not read could never notice the key's loss.
        let entry = try await db.get(key)
        // Only the first write replaces a value, or two processes would overwrite each other for ever.
        if hasRegistered, let entry {
            let wasReplaced = exchange(&isReplaced, with: entry.lease != lease)
            if isReplaced, !wasReplaced { warn("another client has replaced \(key), so it is left alone") }
            return
        }
        if let entry, entry.lease == nil, entry.expiresIn == nil {
            throw VikError(
                .conflict, "\(key) is a permanent key, which a registration would destroy: delete it, or use another")
        }
        do {
            try await db.put(key, value, expires: .with(lease), if: .version(entry?.version ?? 0))
        } catch let error as VikError where error.code == .preconditionFailed {
            if !hasRegistered { try await store(on: lease) }
            return
        }
        hasRegistered = true
        isReplaced = false
        report(.registered)
    }

    /// The key is never deleted by name, since it may be a successor's by now.
    private func revoke(using client: VikClient) async throws {
        guard let lease else { return }
        try await client.revoke(lease)
        pool.facts.noteRevocation()
        self.lease = nil
    }

    /// Runs requests, and reports their errors.
    ///
    /// - Returns: whether they succeeded.
    private func attempt(_ requests: Race.Work) async throws -> Bool {
        do {
            try await inTurn(requests)
        } catch let error as VikError {
            try Task.checkCancellation()
            let isPermanent = Self.isPermanent(error)
            if isPermanent, !hasRegistered { throw error }
            // An election is not worth a warning, but at the start the endpoints may be wrong.
            let delay = hasRegistered && !isPermanent ? outageDelay : .zero
            if log.noteFailure(error.message, at: .now, delay: delay) { report(.failed(error)) }
            db.moveOn()
            return false
        }
        if log.noteSuccess() { report(.recovered) }
        return true
    }

    private static func isPermanent(_ error: VikError) -> Bool {
        let codes: [VikError.Code] = [
            .unauthorized, .forbidden, .badRequest, .tooLarge, .conflict, .invalidConfiguration, .unexpectedResponse,
        ]
        return error.outcome == .notApplied && codes.contains(error.code)
    }

    /// Random, so that the services of a recovering cluster do not all return at once.
    private static func retryInterval() -> Duration { .milliseconds(Int.random(in: 500...1_000)) }

    private func inTurn(_ requests: Race.Work) async throws {
        guard try await pool.registrations.enter(until: nil) else { throw CancellationError() }
        defer { pool.registrations.leave() }
        try await requests()
    }

    private func limit(to time: Duration, _ requests: @escaping Race.Work) async throws {
        try await Race.run(requests) {
            try await self.sleep(until: .now + time)
            throw VikError(.unavailable, "no node has responded in time")
        }
    }

    private func sleep(until end: Instant) async throws {
        await pool.dialer.sleep(until: end)
        try Task.checkCancellation()
    }

    private func warn(_ sentence: String) { report(.warning(sentence)) }
}
