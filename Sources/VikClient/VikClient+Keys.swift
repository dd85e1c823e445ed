import NIOCore
import VikText

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension VikClient {
    /// A key with its value.
    public struct Entry: Hashable, Sendable {
        public let key: VikBytes
        public let value: VikBytes
        /// The version of the write that stored the value. Versions grow with every write to the cluster.
        public let version: UInt64
        /// The remaining time to live, rounded up to whole seconds.
        public let expiresIn: Duration?
        public let lease: Lease?
        /// Known for entries from scans, watches and transactions. It plays no part in equality, so that an entry is
        /// the same however it was read.
        public internal(set) var history: History?

        public init(key: VikBytes, value: VikBytes, version: UInt64, expiresIn: Duration? = nil, lease: Lease? = nil) {
            self.key = key
            self.value = value
            self.version = version
            self.expiresIn = expiresIn
            self.lease = lease
        }

        public static func == (left: Entry, right: Entry) -> Bool {
            (left.key, left.value, left.version, left.expiresIn, left.lease)
                == (right.key, right.value, right.version, right.expiresIn, right.lease)
        }

        public func hash(into hasher: inout Hasher) {
            hasher.combine(key)
            hasher.combine(version)
        }
    }

    /// A key's past. A put without a condition or expiry, outside a transaction, creates the key anew.
    public struct History: Hashable, Sendable {
        /// The version at which the key was created.
        public let firstVersion: UInt64
        /// The number of writes since then, including the first.
        public let writeCount: UInt64

        init?(created: UInt64?, writes: UInt64?) {
            guard let created, let writes else { return nil }
            firstVersion = created
            writeCount = writes
        }
    }

    public enum Consistency: String, Sendable {
        /// Sees every write that was acknowledged before the read began. Needs a majority.
        case linearizable
        /// Reads a node's local state, which may be out of date.
        case stale
    }

    /// What must be true of a key for a write to take effect.
    public enum Precondition: Hashable, Sendable {
        case exists
        case absent
        /// A missing key has version 0.
        case version(UInt64)

        fileprivate var field: (name: String, value: String) {
            switch self {
            case .exists: ("If-Match", "*")
            case .absent, .version(0): ("If-None-Match", "*")
            case .version(let version): ("If-Match", "\"\(version)\"")
            }
        }
    }

    /// When a key is deleted automatically.
    public enum Expiry: Hashable, Sendable {
        case never
        /// Between one second and ten years.
        case after(Duration)
        /// When the lease expires or is revoked.
        case with(Lease)
        /// Keeps the key's current expiry. The write fails with ``VikError/Code/keyNotFound`` if the key is missing,
        /// unless its condition requires that.
        case unchanged
    }

    /// Reads a key; nil if it does not exist.
    public func get(_ key: some VikBytesConvertible, consistency: Consistency = .linearizable) async throws -> Entry? {
        let key: VikBytes = key.vikBytes
        var request = try APIRequest.get(key, consistency)
        if consistency == .linearizable { request.grouping = .get(key: key.data) }
        do {
            var entry: Entry = try EntryBody(parsing: try await send(request)).entry(key: key)
            // Only a get that has travelled in a group has it.
            entry.history = nil
            return entry
        } catch let error as VikError where error.code == .keyNotFound {
            return nil
        }
    }

    /// Reads a key, and waits for it to appear if it does not exist. The wait outlasts outages.
    ///
    /// - Returns: nil if it is still missing after `wait`, which is rounded up to whole seconds.
    public func get(_ key: some VikBytesConvertible, waitingUpTo wait: Duration) async throws -> Entry? {
        guard let body = try await body(of: key, waitingUpTo: wait) else { return nil }
        guard let entry: EntryBody = body.decoded() else { throw VikError.unexpectedResponse() }
        return try entry.entry(key: key.vikBytes)
    }

    /// Ten years, so that a deadline cannot overflow.
    private static let maxWait = Duration.seconds(315_360_000)

    /// The node's response to a read of `key`, once it exists.
    package func body(of key: some VikBytesConvertible, waitingUpTo wait: Duration) async throws -> ByteBuffer? {
        let deadline = Instant.now + min(wait, Self.maxWait)
        var outage: VikError?
        let polls = try pool.get().missingKeyPolls
        var nextRead = Instant.now
        repeat {
            // While the client polls as many keys as it may, this one is read every second instead.
            let mayPoll = try await polls.enter(until: min(nextRead, deadline))
            defer { if mayPoll { polls.leave() } }
            nextRead = .now + .seconds(1)
            // Short polls, because a hung node looks the same as a key that does not appear.
            let secondsLeft: Double = max((deadline - .now) / .seconds(1), 0)
            let seconds = mayPoll ? Int(min(secondsLeft, 5).rounded(.up)) : 0
            var request = try APIRequest.get(key, .linearizable)
            if seconds > 0 { request.path += "&wait=\(seconds)&until=exists" }
            request.pollTime = .seconds(seconds)
            do {
                return try await using(mayPoll ? .polls : .steps).withTimeout(timeout + request.pollTime).send(request)
            } catch let error as VikError where [.keyNotFound, .unavailable].contains(error.code) {
                // The cluster may be starting too. If it never responds, the key is not known to be missing.
                outage = error.code == .unavailable ? error : nil
                if outage != nil { try await Task.sleep(for: .milliseconds(100)) }
            }
            // A node's clock counts in tenths of a second, so its poll may end that much early.
        } while deadline - .now > .milliseconds(200)
        if let outage { throw outage }
        return nil
    }

    /// Adds to a counter, whose value is a signed decimal number, and returns the result. A missing key counts as 0.
    ///
    /// Throws ``VikError/Code/conflict`` if the value is not a number, or the result would overflow.
    ///
    /// - Parameter ttl: Applies only if this creates the key. An existing key keeps its expiry.
    @discardableResult
    public func increment(
        _ key: some VikBytesConvertible, by amount: Int64 = 1, expiresAfter ttl: Duration? = nil
    ) async throws -> Int64 {
        let result = try await transaction { $0.increment(key, by: amount, expiresAfter: ttl) }
        guard let number = result.numbers.first else { throw VikError.unexpectedResponse(toWrite: true) }
        return number
    }

    /// Gives a key a new time to live. Its value and version stay, and watchers see nothing.
    ///
    /// Throws ``VikError/Code/keyNotFound`` if the key is missing, ``VikError/Code/preconditionFailed`` if it has
    /// another version, and ``VikError/Code/conflict`` if it belongs to a lease.
    ///
    /// - Parameter version: The version that you wrote or read. With nil you may extend someone else's claim.
    public func touch(_ key: some VikBytesConvertible, expiresAfter ttl: Duration, version: UInt64?) async throws {
        _ = try await transaction { $0.touch(key, expiresAfter: ttl, version: version) }
    }

    /// Stores a value, and returns the key's new version.
    ///
    /// Throws ``VikError/Code/preconditionFailed`` if `precondition` does not hold.
    @discardableResult
    public func put(
        _ key: some VikBytesConvertible, _ value: some VikBytesConvertible, expires expiry: Expiry = .never,
        if precondition: Precondition? = nil
    ) async throws -> UInt64 {
        let body = OperationBody(value: value.vikBytes.data).expiring(expiry)
        return try await write(APIRequest(.put, Self.path(of: key), fields: body.write), .write, if: precondition)
    }

    /// Stores up to 1,000 keys atomically, and returns the version that they all get. It costs the nodes less than a
    /// transaction does. The request may have 8 MiB, and a key that occurs twice gets its last value.
    ///
    /// - Parameter ttl: the time after which the keys are deleted; nil to keep them.
    @discardableResult
    public func put<Key: VikBytesConvertible, Value: VikBytesConvertible>(
        contentsOf pairs: some Collection<(key: Key, value: Value)>, expiresAfter ttl: Duration? = nil
    ) async throws -> UInt64 {
        let request = APIRequest(.post, "/kv/batch") { json in
            json.array("keys", pairs) { json, pair in json.element(data: pair.key.vikBytes.data) }
            json.array("values", pairs) { json, pair in json.element(data: pair.value.vikBytes.data) }
            OperationBody().expiring(ttl.map(Expiry.after) ?? .never).write(to: &json)
        }
        return try await write(request, nil, if: nil)
    }

    /// Replaces a key's value without overwriting anyone else's write. The key keeps its expiry.
    ///
    /// `transform` gets nil for a missing key. It is called again if someone else writes first, so it must have no side
    /// effects. After ``timeout`` of such conflicts, this throws ``VikError/Code/preconditionFailed``.
    @discardableResult
    public nonisolated(nonsending) func update(
        _ key: some VikBytesConvertible, _ transform: (Entry?) throws -> VikBytes
    ) async throws -> Entry {
        guard idempotencyKey == nil else {
            throw VikError(.badRequest, "an update may take several writes, so it cannot have an idempotency key")
        }
        let deadline = Instant.now + timeout
        var conflicts = 0
        while true {
            let old = try await get(key)
            let value = try transform(old)
            do {
                let version = try await put(
                    key, value, expires: old == nil ? .never : .unchanged, if: .version(old?.version ?? 0))
                return Entry(
                    key: key.vikBytes, value: value, version: version, expiresIn: old?.expiresIn, lease: old?.lease)
            } catch let error as VikError where error.code == .preconditionFailed {
                guard error.outcome == .notApplied, .now < deadline else { throw error }
                conflicts += 1
                // Writers that collided must not all return together.
                try await Task.sleep(for: Backoff.pause(number: conflicts) * Double.random(in: 0...0.25))
            }
        }
    }

    /// Deletes a key, and returns the version of the deletion. Deleting a missing key succeeds.
    @discardableResult
    public func delete(_ key: some VikBytesConvertible, if precondition: Precondition? = nil) async throws -> UInt64 {
        try await write(APIRequest(.delete, Self.path(of: key)), .write, if: precondition)
    }

    private func write(
        _ request: consuming APIRequest, _ grouping: APIRequest.Grouping?, if precondition: Precondition?
    ) async throws -> UInt64 {
        if let precondition { request.fields = [precondition.field] }
        request.idempotencyKey = idempotencyKey
        request.grouping = grouping
        let body: ByteBuffer = try await send(request)
        guard let version = try? EntryBody(parsing: body).version else {
            throw VikError.unexpectedResponse(toWrite: true)
        }
        return version
    }

    static func path(of key: some VikBytesConvertible) throws(VikError) -> String {
        let text = key.urlSafeBase64
        guard !text.isEmpty else { throw VikError(.badRequest, "the key is empty") }
        return "/kv/" + text
    }
}

extension APIRequest {
    package static func get(
        _ key: some VikBytesConvertible, _ consistency: VikClient.Consistency
    ) throws(VikError) -> APIRequest {
        APIRequest(.get, try VikClient.path(of: key) + "?consistency=\(consistency.rawValue)")
    }
}

/// The JSON of an entry. Each route leaves out other fields.
struct EntryBody: Decodable {
    var key: Data?
    var value: Data?
    var version: UInt64?
    var expiresIn: UInt64?
    var lease: UInt64?
    var created: UInt64?
    var writes: UInt64?
    /// These are in the results of transactions only.
    var number: Int64?
    var deleted: Int?
    var omitted: Bool?

    func entry(key known: VikBytes? = nil, hasValue: Bool = true) throws(VikError) -> VikClient.Entry {
        guard let key = known ?? key.map(VikBytes.init(decoded:)), let value = hasValue ? value : Data(), let version
        else {
            throw .unexpectedResponse()
        }
        var entry = VikClient.Entry(
            key: key, value: VikBytes(decoded: value), version: version, expiresIn: expiresIn.map { .seconds($0) },
            lease: lease.map(VikClient.Lease.init))
        entry.history = VikClient.History(created: created, writes: writes)
        return entry
    }
}

/// The JSON of a put, or of an operation in a transaction.
struct OperationBody {
    var op: String?
    var key: Data?
    var value: Data?
    var prefix: Data?
    var ttl: Double?
    var lease: UInt64?
    var keepTtl: Bool?
    var startKey: Data?
    var endKey: Data?
    var by: Int64?
    var version: UInt64?
    var anyVersion: Bool?

    func expiring(_ expiry: VikClient.Expiry) -> OperationBody {
        var body = self
        switch expiry {
        case .never: break
        case .after(let duration): body.ttl = (duration / .milliseconds(1)).rounded() / 1_000
        case .with(let lease): body.lease = lease.id
        case .unchanged: body.keepTtl = true
        }
        return body
    }

    func write(to json: inout JSONWriter) {
        json.field("op", ifPresent: op)
        json.field("key", data: key)
        json.field("value", data: value)
        json.field("prefix", data: prefix)
        if let ttl { json.field("ttl", decimal: "\(ttl)") }
        json.field("lease", ifPresent: lease)
        if let keepTtl { json.field("keep_ttl", keepTtl) }
        json.field("start_key", data: startKey)
        json.field("end_key", data: endKey)
        json.field("by", ifPresent: by)
        json.field("version", ifPresent: version)
        if let anyVersion { json.field("any_version", anyVersion) }
    }
}
