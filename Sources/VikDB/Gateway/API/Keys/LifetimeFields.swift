import VikWire

/// The lifetime that a request gives a key: at most one of `ttl`, `lease` and `keep_ttl`.
struct LifetimeFields {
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

    /// The `ttl`, in milliseconds, for requests that take none of the other fields.
    var ttl: UInt64? { if case .limited(let milliseconds) = lifetimes.first { milliseconds } else { nil } }

    mutating func readTTL(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) {
        lifetimes.append(.limited(try Self.readSeconds(&reader, bytes)))
    }

    mutating func readLease(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) {
        guard case .number(let lease) = try reader.readScalar(bytes) else { throw Self.noLease }
        lifetimes.append(.leased(try Self.checked(LogIndex(rawValue: lease))))
    }

    mutating func readKeepTTL(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) {
        lifetimes.append(try reader.readBoolean(bytes) ? .kept : .unlimited)
    }

    mutating func note(_ parameter: QueryParameters.Parameter) throws(HTTPFailure) {
        switch parameter.name {
        case "ttl":
            guard let milliseconds = Seconds.milliseconds(parameter.value.span) else { throw Self.noTime }
            lifetimes.append(.limited(try Self.checked(milliseconds: milliseconds)))
        case "lease":
            guard let lease = LogIndex(String(decoding: parameter.value, as: UTF8.self)) else { throw Self.noLease }
            lifetimes.append(.leased(try Self.checked(lease)))
        default: lifetimes.append(try parameter.flag() ? .kept : .unlimited)
        }
    }

    /// The value of a `ttl`, in milliseconds.
    static func readSeconds(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) -> UInt64 {
        guard let milliseconds = Seconds.milliseconds(bytes.extracting(reader.readDigits(bytes))) else { throw noTime }
        return try checked(milliseconds: milliseconds)
    }

    private static func checked(milliseconds: UInt64) throws(HTTPFailure) -> UInt64 {
        guard WireLimits.lifetimes.contains(milliseconds) else { throw noTime }
        return milliseconds
    }

    private static func checked(_ lease: LogIndex) throws(HTTPFailure) -> LogIndex {
        guard 1...WireLimits.maxIndex ~= lease else { throw noLease }
        return lease
    }

    private static let noTime = HTTPFailure.malformed(
        "\"ttl\" is not a number of seconds from \(WireLimits.lifetimes.lowerBound / 1_000) to "
            + "\(WireLimits.lifetimes.upperBound / 1_000)")
    static let noLease = HTTPFailure.malformed("\"lease\" is not the \"id\" of a lease")
}
