import NIOCore
import VikWire

/// What each step of a request needs. The steps are checked, rather than the routes, so that no route can reach a key
/// unchecked. Each method returns the first thing that the rights do not allow, in words that follow "may not".
extension Rights {
    private static let quotedKeyBytes = 64
    static let administering = "administer the cluster"

    func missing(for step: RequestStep) -> String? {
        guard !isAdmin else { return nil }
        switch step {
        case .respond, .report, .catchUp, .serveEach: return nil
        case .write(let write, _): return missing(for: write.body)
        case .propose(let proposal, _): return missing(for: proposal)
        case .query(let query, _, _, _): return missing(for: query)
        case .readFolder(let query, _): return missing(for: query.page())
        case .watch(let request, _, _): return request.filter.ranges.firstResult(missing(toRead:))
        case .administer, .backUp: return Self.administering
        }
    }

    /// Both branches count, so that the response does not depend on the data.
    func missing(for transaction: Transaction, _ reads: TransactionReads?) -> String? {
        for condition in transaction.conditions {
            if let action = missing(toRead: condition.key, to: condition.end) { return action }
        }
        if let reads {
            if let action = reads.then.firstResult(missing(for:)) { return action }
            if let action = reads.otherwise.firstResult(missing(for:)) { return action }
        }
        return transaction.then.firstResult(missing(for:)) ?? transaction.otherwise.firstResult(missing(for:))
    }

    private func missing(for read: TransactionReads.Read) -> String? {
        missing(toRead: read.key, to: read.end)
    }

    private func missing(for body: Write.Body) -> String? {
        switch body {
        case .command(let command, let conditions, let lifetime):
            conditions.firstResult { missing(toRead: $0.key, to: $0.end) } ?? missing(for: command, lifetime)
        case .transaction(let transaction, let reads): missing(for: transaction, reads)
        // The owner is checked when the entry is applied.
        case .lease: nil
        case .token, .history, .archive: Self.administering
        }
    }

    /// For a write that is checked again, because the tokens have changed since it was sealed.
    private func missing(for proposal: Proposal) -> String? {
        switch proposal.outline {
        case .command: missing(for: proposal.payload, .unlimited)
        case .transaction(let transaction): missing(for: transaction, proposal.reads)
        case .lease: nil
        case .token, .record, .upkeep: Self.administering
        }
    }

    private func missing(for command: ByteBuffer, _ lifetime: Lifetime) -> String? {
        let putsRevealState: Bool = Transaction.Operation.put(key: [], value: [], lifetime).traits.revealsState
        var first: String?
        Command.forEachOperation(inValid: command) { key, value in
            if first == nil { first = missing(toWrite: key) }
            if first == nil, value != nil, putsRevealState { first = missing(toRead: [UInt8](key)) }
        }
        return first
    }

    private func missing(for query: Query) -> String? {
        switch query {
        case .get(let key): missing(toRead: key)
        case .range(let range), .pinned(_, let range): missing(toRead: KeyRange(start: range.start, end: range.end))
        case .decide(let transaction, let reads): missing(for: transaction, reads)
        // The result is filtered.
        case .lease, .leases: nil
        case .history(let query) where query.origin != .history: missing(toRead: query.keys)
        case .history(let query):
            historical.covers(query.keys) ? nil : "read the history of " + Self.text(of: query.keys)
        case .changes(after: nil, _): nil
        case .changes, .changesWithPrevious, .log, .listing, .stateHash, .tokens: Self.administering
        }
    }

    private func missing(for operation: Transaction.Operation) -> String? {
        guard case .deleteRange(let start, let end, _) = operation else {
            let key = operation.key
            return missing(toWrite: key) ?? (operation.traits.revealsState ? missing(toRead: key) : nil)
        }
        let range = KeyRange(start: start, end: end)
        // Even an empty range takes an entry of the log.
        guard !writable.isEmpty, writable.covers(range) else { return "write " + Self.text(of: range) }
        return missing(toRead: range)
    }

    private func missing(toRead key: [UInt8]) -> String? {
        readable.contains(key) ? nil : "read " + Self.quoted(key)
    }

    /// - Parameter end: nil for a single key.
    private func missing(toRead key: [UInt8], to end: [UInt8]?) -> String? {
        if let end { missing(toRead: KeyRange(start: key, end: end)) } else { missing(toRead: key) }
    }

    private func missing(toRead range: KeyRange) -> String? {
        readable.covers(range) ? nil : "read " + Self.text(of: range)
    }

    private func missing(toWrite key: [UInt8]) -> String? { key.withUnsafeBytes { missing(toWrite: $0) } }

    private func missing(toWrite key: UnsafeRawBufferPointer) -> String? {
        writable.contains(key) ? nil : "write " + Self.quoted(key)
    }

    private static func text(of range: KeyRange) -> String {
        if range.end == range.start + [0] { return quoted(range.start) }
        if range == KeyRange(prefix: range.start) {
            return range.start.isEmpty ? "all keys" : "all keys with the prefix " + quoted(range.start)
        }
        return "all keys from " + quoted(range.start) + (range.end.isEmpty ? " on" : " to " + quoted(range.end))
    }

    private static func quoted(_ key: some Collection<UInt8>) -> String {
        let start = Right.text(of: key.prefix(quotedKeyBytes))
        return key.count > quotedKeyBytes ? "\"\(start)…\"" : "\"\(start)\""
    }
}

extension Array {
    fileprivate func firstResult(_ transform: (Element) -> String?) -> String? {
        for element in self {
            if let result = transform(element) { return result }
        }
        return nil
    }
}
