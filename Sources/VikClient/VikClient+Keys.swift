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

        public init(key: VikBytes, value: VikBytes, version: UInt64, expiresIn: Duration? = nil, lease: Lease? = nil) {
            self.key = key
            self.value = value
            self.version = version
            self.expiresIn = expiresIn
            self.lease = lease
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
        /// Keeps the key's current expiry.
        case unchanged
    }

    /// Reads a key; nil if it does not exist.
    public func get(_ key: some VikBytesConvertible, consistency: Consistency = .linearizable) async throws -> Entry? {
        do {
            return try await send(.get(key, consistency), for: EntryBody.self).entry(key: key.vikBytes)
        } catch let error as VikError where error.code.rawValue == "key_not_found" {
            return nil
        }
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
        return try await write(APIRequest(.put, Self.path(of: key), json: body), if: precondition)
    }

    /// Deletes a key, and returns the version of the deletion. Deleting a missing key succeeds.
    @discardableResult
    public func delete(_ key: some VikBytesConvertible, if precondition: Precondition? = nil) async throws -> UInt64 {
        try await write(APIRequest(.delete, Self.path(of: key)), if: precondition)
    }

    private func write(_ request: APIRequest, if precondition: Precondition?) async throws -> UInt64 {
        struct Body: Decodable {
            let version: UInt64
        }
        var request = request
        if let precondition { request.fields = [precondition.field] }
        request.idempotencyKey = idempotencyKey
        return try await send(request, for: Body.self).version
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
    /// These two are in the results of transactions only.
    var deleted: Int?
    var omitted: Bool?

    func entry(key known: VikBytes? = nil, hasValue: Bool = true) throws(VikError) -> VikClient.Entry {
        guard let key = known ?? key?.vikBytes, let value = hasValue ? value : Data(), let version else {
            throw .unexpectedResponse()
        }
        return VikClient.Entry(
            key: key, value: value.vikBytes, version: version, expiresIn: expiresIn.map { .seconds($0) },
            lease: lease.map(VikClient.Lease.init))
    }
}

/// The JSON of a put, or of an operation in a transaction.
struct OperationBody: Encodable {
    var op: String?
    var key: Data?
    var value: Data?
    var prefix: Data?
    var ttl: Double?
    var lease: UInt64?
    var keepTtl: Bool?
    var startKey: Data?
    var endKey: Data?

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
}
