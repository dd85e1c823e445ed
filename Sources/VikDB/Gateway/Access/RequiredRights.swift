import VikWire

/// What each step of a request needs. The steps are checked, rather than the routes, so that no route can reach a key
/// unchecked. Each method returns the first thing that the rights do not allow, in words that follow "may not".
extension Rights {
    private static let quotedKeyBytes = 64
    static let administering = "administer the cluster"

    func missing(for step: RequestStep) -> String? {
        guard !isAdmin else { return nil }
        switch step {
        case .respond, .report, .catchUp: return nil
        case .write(let proposal, _): return missing(for: proposal)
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

    private func missing(for proposal: Proposal) -> String? {
        switch proposal.kind {
        case .command:
            var first: String?
            let count = try? Command.forEachOperation(in: proposal.payload) { _, key, _ in
                if first == nil { first = missing(toWrite: key) }
            }
            return count == nil ? Self.administering : first
        case .transaction:
            guard let transaction = try? Transaction(from: proposal.payload) else { return Self.administering }
            return missing(for: transaction, proposal.reads)
        // The owner is checked when the entry is applied.
        case .lease: return nil
        case .token, .history, .archive, .noOp, .configuration, .clock, .cleanup: return Self.administering
        }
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

    /// An operation whose result tells anything about its keys also reads them.
    private func missing(for operation: Transaction.Operation) -> String? {
        switch operation {
        case .increment(let key, _, _), .touch(let key, _, _), .put(let key, _, .kept):
            return missing(toWrite: key) ?? missing(toRead: key)
        case .put(let key, _, _), .delete(let key): return missing(toWrite: key)
        case .deleteRange(let start, let end, _):
            let range = KeyRange(start: start, end: end)
            // Even an empty range takes an entry of the log.
            guard !writable.isEmpty else { return "write " + Self.text(of: range) }
            return writable.covers(range) ? missing(toRead: range) : "write " + Self.text(of: range)
        }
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
