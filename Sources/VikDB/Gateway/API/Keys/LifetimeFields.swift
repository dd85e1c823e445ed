import VikWire

/// The lifetime that a request gives a key: at most one of `ttl`, `lease` and `keep_ttl`.
package struct LifetimeFields {
    static let names = ["ttl", "lease", "keep_ttl"]

    private var lifetimes: [Lifetime] = []

    /// - Returns: `.unlimited` if none of the fields is given.
    /// - Throws: a 400 if more than one is given.
    func lifetime() throws(HTTPFailure) -> Lifetime {
        guard lifetimes.count <= 1 else {
            throw .malformed("\"ttl\", \"lease\" and \"keep_ttl\" are mutually exclusive, expected one of them")
        }
        return lifetimes.first ?? .unlimited
    }

    /// The `ttl`, for requests that take none of the other fields.
    var ttl: ClusterDuration? { if case .limited(let ttl) = lifetimes.first { ttl } else { nil } }

    mutating func readTTL(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) {
        lifetimes.append(.limited(try Self.readSeconds(&reader, bytes)))
    }

    mutating func readLease(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) {
        guard case .number(let lease) = try reader.readScalar(bytes) else { throw Self.noLease }
        lifetimes.append(.leased(try Self.checked(LeaseID(rawValue: lease))))
    }

    mutating func readKeepTTL(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) {
        lifetimes.append(try reader.readBoolean(bytes) ? .kept : .unlimited)
    }

    mutating func note(_ parameter: QueryParameters.Parameter) throws(HTTPFailure) {
        switch parameter.name {
        case "ttl":
            guard let ttl = Seconds.duration(parameter.value.span) else { throw Self.noTime }
            lifetimes.append(.limited(try Self.checked(ttl: ttl)))
        case "lease":
            guard let lease = LeaseID(String(decoding: parameter.value, as: UTF8.self)) else { throw Self.noLease }
            lifetimes.append(.leased(try Self.checked(lease)))
        default: lifetimes.append(try parameter.flag() ? .kept : .unlimited)
        }
    }

    /// The value of a `ttl`.
    static func readSeconds(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) -> ClusterDuration {
        guard let ttl = Seconds.duration(bytes.extracting(reader.readDigits(bytes))) else { throw noTime }
        return try checked(ttl: ttl)
    }

    private static func checked(ttl: ClusterDuration) throws(HTTPFailure) -> ClusterDuration {
        guard WireLimits.lifetimes.contains(ttl) else { throw noTime }
        return ttl
    }

    private static func checked(_ lease: LeaseID) throws(HTTPFailure) -> LeaseID {
        guard lease.isValid else { throw noLease }
        return lease
    }

    private static let noTime = HTTPFailure.malformed(
        "\"ttl\" is not a number of seconds from \(WireLimits.lifetimes.lowerBound.seconds) to "
            + "\(WireLimits.lifetimes.upperBound.seconds)")
    package static let noLease = HTTPFailure.malformed("\"lease\" is not the \"id\" of a lease")
}
