import VikWire

/// A write that was applied.
struct Written {
    /// The index of its entry or, for a replay, of the original's.
    let version: LogIndex
    let result: CommandResult

    /// The id of the lease, if the write was a grant without an idempotency key and succeeded.
    var grantedLease: LeaseID? {
        if case .leased(.granted(let id)) = result { id ?? LeaseID(grantedAt: version) } else { nil }
    }

    /// The result of a write that was proposed as a transaction.
    ///
    /// - Throws: the response if it was rejected as a whole.
    func transaction() throws(HTTPFailure) -> (decision: Decision, reads: [TransactionReadResult]) {
        guard case .decided(let decision, let reads) = result else { throw .unexpectedResult }
        if var rejection = HTTPFailure.rejection(decision) {
            if rejection.code == .tooLarge { rejection.cause = .stateTooLarge }
            throw rejection
        }
        return (decision, reads)
    }
}

/// The result of a read.
struct Served<Value> {
    let value: Value
    /// The applied index at which it was read.
    let index: LogIndex
}

/// A ``/VikWire/Query`` together with the type of its result.
struct TypedQuery<Value> {
    let query: Query
    /// Whether the result may take megabytes, so that the read must wait in the ``PageQueue``.
    var isLarge = true
    let value: (QueryResult) -> Value?
}

extension TypedQuery<StoredValue?> {
    static func get(_ key: [UInt8], isLarge: Bool = false) -> Self {
        Self(query: .get(key: key), isLarge: isLarge) { if case .value(let value) = $0 { .some(value) } else { nil } }
    }

    static func get(_ key: [UInt8], at point: HistoryPoint, origin: HistoryQuery.Origin = .history) -> Self {
        Self(query: .history(HistoryQuery(.get(key: key), at: point, origin: origin)), value: get(key).value)
    }
}

extension TypedQuery<VersionPage> {
    static func versions(_ query: VersionQuery, at point: HistoryPoint?) -> Self {
        Self(query: .history(HistoryQuery(.versions(query), at: point))) {
            if case .versions(let page) = $0 { page } else { nil }
        }
    }
}

extension TypedQuery<RangePage> {
    static func page(
        _ range: RangeQuery, at point: HistoryPoint, origin: HistoryQuery.Origin = .history, pin: Pin? = nil
    ) -> Self {
        var query = HistoryQuery(.range(range), at: point, origin: origin)
        query.pin = pin
        return Self(query: .history(query), value: page(range).value)
    }

    static func page(_ range: RangeQuery, pin: Pin? = nil) -> Self {
        Self(query: pin.map { .pinned($0, range) } ?? .range(range)) {
            if case .page(let page) = $0 { page } else { nil }
        }
    }
}

extension TypedQuery<(decision: Decision, reads: [TransactionReadResult])> {
    static func transaction(_ transaction: Transaction, _ reads: TransactionReads, isLarge: Bool = true) -> Self {
        Self(query: .decide(transaction, reads), isLarge: isLarge) {
            if case .decided(let decision, let reads) = $0 { (decision, reads) } else { nil }
        }
    }
}

extension TypedQuery<LeaseState?> {
    static func lease(_ id: LeaseID) -> Self {
        Self(query: .lease(id)) { if case .lease(let state) = $0 { .some(state) } else { nil } }
    }
}

extension TypedQuery<(leases: [LeaseState], next: LeaseID?)> {
    static func leases(from first: LeaseID, limit: Int) -> Self {
        Self(query: .leases(from: first, limit: limit)) {
            if case .leases(let leases, let next) = $0 { (leases, next) } else { nil }
        }
    }
}

extension TypedQuery<(tokens: [Token], next: String?)> {
    static func tokens(from first: String, limit: Int) -> Self {
        Self(query: .tokens(from: first, limit: limit)) {
            if case .tokens(let tokens, let next) = $0 { (tokens, next) } else { nil }
        }
    }
}

extension TypedQuery<EntryRun?> {
    static func log(after index: LogIndex?) -> Self {
        Self(query: .log(after: index)) { if case .log(let run) = $0 { .some(run) } else { nil } }
    }
}

extension TypedQuery<Void> {
    /// Reads nothing. If linearizable, it ends once the node has applied all that was acknowledged before.
    static var nothing: Self { Self(query: .changes(after: nil, maxBytes: 0), isLarge: false) { _ in () } }
}

extension TypedQuery<UInt64> {
    static var stateHash: Self {
        Self(query: .stateHash, isLarge: false) { if case .stateHash(let hash) = $0 { hash } else { nil } }
    }
}
