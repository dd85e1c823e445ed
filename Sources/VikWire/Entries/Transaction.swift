/// Conditional writes: the payload of an entry of kind ``EntryKind/transaction``.
///
/// A transaction is evaluated when its entry is applied, using only replicated state, so every node reaches the same
/// ``Decision``. The layout is in `proto-spec.md`.
package struct Transaction: Equatable, Sendable {
    /// If all of them hold, or there are none, ``then`` takes effect.
    package var conditions: [Condition]
    package var then: [Operation]
    /// Takes effect if a condition does not hold.
    package var otherwise: [Operation]
    /// Whether puts ignore the key's previous version, as they do in a ``Command``.
    package var isBlind = false
    /// If set, the cluster executes the transaction only once, however often it appears in the log.
    package var idempotencyKey: IdempotencyKey?
    package var principal: Principal?

    package init(conditions: [Condition] = [], then: [Operation], otherwise: [Operation] = []) {
        self.conditions = conditions
        self.then = then
        self.otherwise = otherwise
    }

    /// The operations that take effect with this outcome.
    package func operations(for outcome: Decision.Outcome) -> [Operation] {
        outcome == .then ? then : outcome == .otherwise ? otherwise : []
    }

    /// Compares one key, or every key of a range, against the client's expectation.
    package struct Condition: Equatable, Sendable {
        package var key: [UInt8]
        /// If set, the test must hold for all keys in `[key, end)`, or for a missing key if there are none. An empty
        /// `end` means no upper bound. A transaction that would test more than ``Level/maxRangeKeys`` is rejected.
        package var end: [UInt8]?
        package var test: Test

        package init(key: [UInt8], end: [UInt8]? = nil, _ test: Test) {
            self.key = key
            self.end = end
            self.test = test
        }

        package var range: KeyRange? { end.map { KeyRange(start: key, end: $0) } }
    }

    package enum Test: Equatable, Sendable {
        /// Compares a number with one operand, or tests whether it matches any (`equal`) or none (`notEqual`) of
        /// several.
        case number(Number, Comparison, [UInt64])
        /// Compares the value as bytes. False for a key that does not exist, whatever the comparison.
        case value(Comparison, [UInt8])
        /// Compares the value as a ``Counter``; a missing key counts as 0. Any other value rejects the transaction.
        case counter(Comparison, Int64)
    }

    /// A key's numeric metadata. All fields are 0 for a key that does not exist.
    package enum Number: UInt8, Sendable, CaseIterable {
        /// Index of the entry that wrote the value.
        case version = 1
        /// Index of the entry that created the key.
        case created = 2
        /// How many times it was written since then.
        case writes = 3
        /// See ``KeyMetadata/etcdVersion``.
        case etcdVersion = 6
    }

    package enum Comparison: UInt8, Sendable, CaseIterable {
        case equal = 1
        case notEqual = 2
        case less = 3
        case greater = 4

        package func holds(_ left: Int64, _ right: Int64) -> Bool {
            switch self {
            case .equal: left == right
            case .notEqual: left != right
            case .less: left < right
            case .greater: left > right
            }
        }
    }

    /// One write. It sees the effects of the operations before it.
    package enum Operation: Equatable, Sendable {
        case put(key: [UInt8], value: [UInt8], Lifetime = .unlimited)
        case delete(key: [UInt8])
        /// Deletes the keys in `[start, end)`; an empty `end` means no upper bound. With a `limit`, it deletes only the
        /// first `limit` keys. Without one it deletes them all, or rejects the whole transaction if there are more than
        /// ``Level/maxDeletedKeys``.
        case deleteRange(start: [UInt8], end: [UInt8], limit: Int?)
        /// Adds to the key's value, which must be a ``Counter``. A missing key counts as 0 and gets a TTL of
        /// `ttl`, if given; an existing key keeps its expiry.
        case increment(key: [UInt8], by: Int64, ttl: ClusterDuration? = nil)
        /// Makes the key expire after `ttl`, without changing its value or version. Rejects the whole
        /// transaction if the key is missing or leased, or does not have the given `version`.
        case touch(key: [UInt8], ttl: ClusterDuration, version: LogIndex?)

        /// The key that it writes, or the start of its range.
        package var key: [UInt8] {
            switch self {
            case .put(let key, _, _), .delete(let key), .deleteRange(let key, _, _), .increment(let key, _, _),
                .touch(let key, _, _):
                key
            }
        }
    }

    /// The most touches in a branch. Each rewrites a value, so together they write no more than the largest entry.
    package static let maxTouches = WireLimits.maxCommandPayloadBytes / WireLimits.maxValueBytes
}

/// The value of a counter: a signed 64-bit number in decimal digits.
package enum Counter {
    /// The length of `Int64.min`.
    package static let maxBytes = 20

    /// Returns nil unless `bytes` is an optional minus sign followed by digits, within the range and ``maxBytes``.
    package static func number(_ bytes: [UInt8]) -> Int64? {
        let digits = bytes.dropFirst(bytes.first == UInt8(ascii: "-") ? 1 : 0)
        guard bytes.count <= maxBytes, digits.allSatisfy({ UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }) else {
            return nil
        }
        return Int64(String(decoding: bytes, as: UTF8.self))
    }

    /// A missing key counts as 0. Nil if the value is not a number.
    package static func value(of stored: StoredValue?) -> Int64? {
        guard let stored else { return 0 }
        return number(stored.bytes)
    }

    package static func bytes(_ number: Int64) -> [UInt8] { Array(String(number).utf8) }
}

/// The result of a ``Transaction``, which is the same on every node.
package struct Decision: Equatable, Sendable {
    package enum Outcome: UInt8, Sendable, CaseIterable {
        case then = 1
        case otherwise = 2
        /// It would have deleted or tested more keys than a transaction may, so it changed nothing.
        case rejected = 3
        /// Nothing changed, because a put names a lease that has ended or is full.
        case leaseOver = 4
        case leaseFull = 5
        /// Nothing changed, because the idempotency key belongs to another transaction.
        case keyReused = 6
        /// Nothing changed, because the cluster can no longer tell whether the transaction was already executed.
        case keyForgotten = 7
        /// Nothing changed, because the idempotency key limit has been reached and no key is old enough to evict.
        case tooManyKeys = 8
        /// Nothing changed, because a value is not a ``Counter``, or an increment would overflow it.
        case notANumber = 9
        case overflow = 10
        /// Nothing changed, because the key of a touch, or of a put that keeps its expiry, is missing.
        case keyMissing = 11
        /// Nothing changed, because a touch found that its key is leased, or has another version.
        case keyLeased = 12
        case versionDiffers = 13
        /// Nothing changed, because a lease belongs to another token.
        case leaseForbidden = 14
        /// Nothing changed, because another write has taken the slot of the idempotency key. This one may have run
        /// before that.
        case keySuperseded = 15

        /// Whether neither branch took effect.
        package var isRejection: Bool { self != .then && self != .otherwise }

        /// Whether the idempotency key kept the write from being evaluated, so that no result was stored.
        package var rejectsKey: Bool {
            self == .keyReused || self == .keyForgotten || self == .tooManyKeys || self == .keySuperseded
        }
    }

    package var outcome: Outcome
    /// The version of the key of the first condition that did not hold; 0 if there was no such key, or all held. For a
    /// rejected increment or touch, the version of its key.
    package var found: LogIndex = 0
    /// That key's lease, the lease that caused the transaction to be rejected, or the one that was granted; 0 if there
    /// is none.
    package var lease: LeaseID = 0
    /// For a duplicate, which changes nothing, the index of the entry that executed the transaction; otherwise 0.
    package var firstRun: LogIndex = 0
    /// Whether this duplicate and its first run both had a ``IdempotencyKey/Fingerprint``. They are then the same
    /// request, and the deletions say exactly where its range continued.
    package var isExactReplay = false
    /// One for each ``Transaction/Operation/deleteRange(start:end:limit:)`` that took effect, in order.
    package var deletions: [Deletion] = []
    /// The result of each ``Transaction/Operation/increment(key:by:ttl:)`` that took effect, in order.
    package var numbers: [Int64] = []

    /// Whether builds below ``Level/counters`` cannot read it.
    package var needsCounters: Bool { !numbers.isEmpty || outcome.rawValue >= Outcome.notANumber.rawValue }

    package struct Deletion: Equatable, Sendable {
        package var count: Int
        /// The deleted keys, in ascending order. Not available on a node that only forwarded the transaction.
        package var keys: [[UInt8]]
        /// The first key that remains because of the limit; nil if none remains.
        package var next: [UInt8]?

        package init(keys: [[UInt8]], next: [UInt8]? = nil) {
            self.keys = keys
            count = keys.count
            self.next = next
        }

        package init(count: Int, next: [UInt8]?) {
            self.count = count
            keys = []
            self.next = next
        }
    }

    /// The decision without the deleted keys, as it is sent to other nodes.
    package var withoutKeys: Decision {
        guard !deletions.isEmpty else { return self }
        var decision = self
        decision.deletions = deletions.map { Deletion(count: $0.count, next: $0.next) }
        return decision
    }

    /// Whether `transaction` can have this result. One that was stored or sent by another node is not trusted to.
    package func fits(_ transaction: Transaction) -> Bool {
        guard outcome != .otherwise || !transaction.conditions.isEmpty else { return false }
        let operations = transaction.operations(for: outcome)
        return deletions.count == operations.deletedRanges && numbers.count == operations.increments
    }

    package init(_ outcome: Outcome, found: LogIndex = 0, lease: LeaseID = 0, deletions: [Deletion] = []) {
        self.outcome = outcome
        self.found = found
        self.lease = lease
        self.deletions = deletions
    }
}

/// The reads that accompany a client's transaction. They stay with the request and never enter the log.
package struct TransactionReads: Equatable, Sendable {
    package struct Read: Equatable, Sendable {
        package var key: [UInt8]
        /// The number of operations that precede the read in its branch.
        package var place: Int
        /// If set, the read is of the keys in `[key, end)`; an empty `end` means no upper bound.
        package private(set) var end: [UInt8]?
        package private(set) var isKeysOnly = false

        package init(key: [UInt8], place: Int) {
            self.key = key
            self.place = place
        }

        package init(_ range: KeyRange, isKeysOnly: Bool, place: Int) {
            self.init(key: range.start, place: place)
            end = range.end
            self.isKeysOnly = isKeysOnly
        }

        package var range: KeyRange? { end.map { KeyRange(start: key, end: $0) } }
    }

    /// The reads of each branch, in ascending order of `place`.
    package var then: [Read]
    package var otherwise: [Read]
    /// Values beyond this many bytes are left out.
    package var maxBytes: Int

    package init(then: [Read] = [], otherwise: [Read] = [], maxBytes: Int) {
        self.then = then
        self.otherwise = otherwise
        self.maxBytes = maxBytes
    }

    package var isEmpty: Bool { then.isEmpty && otherwise.isEmpty }

    /// The reads that are made with this outcome.
    package func reads(for outcome: Decision.Outcome) -> [Read] {
        outcome == .then ? then : outcome == .otherwise ? otherwise : []
    }

    package var hasRanges: Bool { then.contains { $0.end != nil } || otherwise.contains { $0.end != nil } }

    var keyBytes: Int { (then + otherwise).reduce(0) { $0 + $1.key.count + ($1.end?.count ?? 0) } }
}

package enum TransactionReadResult: Equatable, Sendable {
    /// Nil if there was no such key.
    case value(StoredValue?)
    /// All keys of a range, in ascending order.
    case range([RangePage.Item])
    /// This and earlier results exceed the limit of bytes, or ``Level/maxRangeKeys``.
    case omitted

    /// What each key of a range counts towards the limit of bytes, besides itself and its value.
    package static let itemOverhead = 40
}
