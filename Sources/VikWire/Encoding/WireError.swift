/// Why bytes from a peer, a log or a command were rejected.
package enum WireError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The input ends before the value is complete.
    case truncated(String)
    /// A length or count is above its limit.
    case tooLarge(field: String, value: UInt64, limit: UInt64)
    /// A field has a value that this version does not define.
    case unknown(field: String, value: UInt64)
    /// A field contradicts another field or a rule of the protocol.
    case invalid(String)
    /// The checksum does not match the bytes.
    case badChecksum(expected: UInt32, found: UInt32)
    /// The first bytes are not VikDB's.
    case badMagic
    /// The first bytes are HTTP, which means that the API and replication ports were mixed up.
    case http

    /// The type of a frame is undefined, or not allowed in the state of the connection.
    package static func frameType(_ type: UInt8) -> WireError {
        .unknown(field: "frame type", value: UInt64(type))
    }

    package var description: String {
        switch self {
        case .truncated(let what): "\(what) ends early"
        case .tooLarge(let field, let value, let limit): "\(field) is \(value), the limit is \(limit)"
        case .unknown(let field, let value): "unknown \(field) \(value)"
        case .invalid(let why): why
        case .badChecksum(let expected, let found): "checksum \(found) does not match \(expected)"
        case .badMagic: "not VikDB's replication protocol"
        case .http: "this is HTTP, not VikDB's replication protocol: an API's port is not the replication port"
        }
    }
}
