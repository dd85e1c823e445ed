import NIOCore

/// The payload of an entry of kind ``EntryKind/token``; the layout is in `proto-spec.md`.
package enum TokenCommand: Equatable, Sendable {
    case create(name: String, SecretHashes, Rights)
    /// Like `create`, but takes the name from a token that has expired by then, and may give the new one an expiry.
    case createDated(name: String, SecretHashes, Rights, Dating)
    case update(name: String, Rights)
    case delete(name: String)
    /// Adds a second secret.
    case beginRotation(name: String, SecretHashes)
    /// Drops the old secret.
    case finishRotation(name: String)
    /// Drops the new secret.
    case cancelRotation(name: String)
    case setMode(TokenMode)

    /// When a token is created, by the leader's clock, and for how long.
    package struct Dating: Equatable, Sendable {
        package var time: UnixTime
        /// 0 for ever.
        package let seconds: UInt32

        package init(time: UnixTime = UnixTime(seconds: 0), seconds: UInt32) {
            self.time = time
            self.seconds = seconds
        }

        /// The time is rounded down, so a second is added to make the token last as long as was asked.
        package var expiry: UnixTime? { seconds == 0 ? nil : min(time.adding(.seconds(Int64(seconds) + 1)), .latest) }

        fileprivate init(from buffer: inout ByteBuffer) throws(WireError) {
            guard let (time, seconds) = buffer.readMultipleIntegers(as: (UInt64, UInt32).self) else {
                throw .truncated("token command")
            }
            guard time <= UnixTime.latest.seconds else { throw .invalid("a token is created after the year 9999") }
            self.init(time: UnixTime(seconds: time), seconds: seconds)
        }
    }

    private enum Kind: UInt8 {
        case create = 1
        case update = 2
        case delete = 3
        case beginRotation = 4
        case finishRotation = 5
        case cancelRotation = 6
        case setMode = 7
        case createDated = 8
    }

    private var kind: Kind {
        switch self {
        case .create: .create
        case .createDated: .createDated
        case .update: .update
        case .delete: .delete
        case .beginRotation: .beginRotation
        case .finishRotation: .finishRotation
        case .cancelRotation: .cancelRotation
        case .setMode: .setMode
        }
    }

    /// The token that it concerns.
    package var name: String? {
        switch self {
        case .create(let name, _, _), .update(let name, _), .delete(let name), .beginRotation(let name, _),
            .finishRotation(let name), .cancelRotation(let name), .createDated(let name, _, _, _):
            name
        case .setMode: nil
        }
    }

    /// The rights that it gives a token.
    var rights: Rights? {
        switch self {
        case .create(_, _, let rights), .createDated(_, _, let rights, _), .update(_, let rights): rights
        case .delete, .beginRotation, .finishRotation, .cancelRotation, .setMode: nil
        }
    }

    var level: Level { kind == .createDated ? .slots : rights?.level ?? .tokens }

    /// The same command at another time; nil if it has none.
    package func dated(_ time: @autoclosure () -> UnixTime) -> TokenCommand? {
        guard case .createDated(let name, let secret, let rights, var dating) = self else { return nil }
        dating.time = min(time(), .latest)
        return .createDated(name: name, secret, rights, dating)
    }

    /// Whether a request that was allowed before the command may be forbidden after it.
    package var mayRevoke: Bool { kind != .create && kind != .beginRotation }

    package func encoded() -> ByteBuffer {
        var buffer = ByteBuffer(integer: kind.rawValue)
        if let name { buffer.writeWireString(name) }
        switch self {
        case .create(_, let secret, let rights):
            secret.write(into: &buffer)
            rights.write(into: &buffer)
        case .createDated(_, let secret, let rights, let dating):
            secret.write(into: &buffer)
            rights.write(into: &buffer)
            buffer.writeMultipleIntegers(dating.time.seconds, dating.seconds)
        case .update(_, let rights): rights.write(into: &buffer)
        case .beginRotation(_, let secret): secret.write(into: &buffer)
        case .setMode(let mode): buffer.writeInteger(mode.rawValue)
        case .delete, .finishRotation, .cancelRotation: break
        }
        return buffer
    }

    package init(from payload: ByteBuffer) throws(WireError) {
        var body = payload
        func name() throws(WireError) -> String {
            let name = try body.readWireString("token name", limit: Token.maxNameBytes)
            guard Token.isValid(name: name.utf8) else { throw .invalid("a token has an invalid name") }
            return name
        }
        guard let kind: UInt8 = body.readInteger() else { throw .truncated("token command") }
        switch Kind(rawValue: kind) {
        case .create: self = .create(name: try name(), try SecretHashes(from: &body), try Rights(from: &body))
        case .createDated:
            self = .createDated(
                name: try name(), try SecretHashes(from: &body), try Rights(from: &body), try Dating(from: &body))
        case .update: self = .update(name: try name(), try Rights(from: &body))
        case .delete: self = .delete(name: try name())
        case .beginRotation: self = .beginRotation(name: try name(), try SecretHashes(from: &body))
        case .finishRotation: self = .finishRotation(name: try name())
        case .cancelRotation: self = .cancelRotation(name: try name())
        case .setMode:
            guard let raw: UInt8 = body.readInteger() else { throw .truncated("token command") }
            guard let mode = TokenMode(rawValue: raw) else { throw .unknown(field: "token mode", value: UInt64(raw)) }
            self = .setMode(mode)
        case nil: throw .unknown(field: "token command", value: UInt64(kind))
        }
        guard body.readableBytes == 0 else { throw .invalid("bytes after a token command") }
    }
}

extension TokenCommand: CustomStringConvertible {
    /// Leaves out the hashes.
    package var description: String {
        switch self {
        case .create(let name, _, let rights): "create token \(name), which allows \(rights)"
        case .createDated(let name, _, let rights, let dating):
            "create token \(name), which allows \(rights)" + (dating.seconds == 0 ? "" : ", for \(dating.seconds) s")
        case .update(let name, let rights): "update token \(name) to allow \(rights)"
        case .delete(let name): "delete token \(name)"
        case .beginRotation(let name, _): "begin to rotate token \(name)"
        case .finishRotation(let name): "finish rotating token \(name)"
        case .cancelRotation(let name): "cancel the rotation of token \(name)"
        case .setMode(let mode): "set the token mode to \(mode.name)"
        }
    }
}

/// The result of a ``TokenCommand``, which is the same on every node. Only ``done`` changes a token or the mode.
package enum TokenOutcome: UInt8, CaseIterable, Sendable {
    case done = 1
    case exists = 2
    case notFound = 3
    case tooMany = 4
    case alreadyRotating = 5
    case notRotating = 6
}
