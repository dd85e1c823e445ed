import NIOCore

/// The token behind a write, in entries whose effect depends on it: those that use a lease or an idempotency key.
///
/// It precedes the payload of a ``Transaction`` or a ``LeaseCommand``, and any ``IdempotencyKey``:
///
///     offset size
///     0      1    layout: 7
///     1      1    flags: 1 = tokens are enforced, 2 = the token is an admin's
///     2      8    the token's id
package struct Principal: Equatable, Sendable {
    package static let encodedBytes = 10
    private static let layout: UInt8 = 7
    private static let enforcedFlag: UInt8 = 1
    private static let adminFlag: UInt8 = 2

    package let token: TokenID
    package let isEnforced: Bool
    package let isAdmin: Bool

    package init(token: TokenID, isEnforced: Bool, isAdmin: Bool) {
        self.token = token
        self.isEnforced = isEnforced
        self.isAdmin = isAdmin
    }

    /// Whether it may inspect or end a lease.
    ///
    /// - Parameter owner: nil for a lease that was granted without a token.
    package func controlsLease(of owner: TokenID?) -> Bool { !isEnforced || isAdmin || owner == token }

    /// Whether it may renew a lease or attach keys to it. Leases from before enforcement must keep working.
    package func mayUseLease(of owner: TokenID?) -> Bool { owner == nil || controlsLease(of: owner) }

    package func write(into payload: inout ByteBuffer) {
        let flags = (isEnforced ? Self.enforcedFlag : 0) | (isAdmin ? Self.adminFlag : 0)
        payload.writeFields(count: Self.encodedBytes) { fields in
            fields.write(Self.layout)
            fields.write(flags)
            fields.write(token.rawValue)
        }
    }

    /// Removes and returns the principal at the front of a payload, if there is one.
    package static func remove(from payload: inout ByteBuffer) throws(WireError) -> Principal? {
        guard payload.getInteger(at: payload.readerIndex) == layout else { return nil }
        guard let (_, flags) = payload.readMultipleIntegers(as: (UInt8, UInt8).self),
            let token: TokenID = payload.readInteger()
        else {
            throw .truncated("principal")
        }
        guard flags <= enforcedFlag | adminFlag else { throw .unknown(field: "principal flags", value: UInt64(flags)) }
        guard token != 0 else { throw .invalid("a principal has no token") }
        try checkIndex(token.createdAt)
        return Principal(token: token, isEnforced: flags & enforcedFlag != 0, isAdmin: flags & adminFlag != 0)
    }
}

/// Records what a gateway knew when it allowed a request, so that the leader can tell whether that still holds
/// (invariant 44). It travels with the request and only its token enters the log, as the entry's author.
package struct AuthorizationStamp: Equatable, Sendable {
    /// Set in the kind of a forwarded request that a stamp follows.
    static let flag: UInt8 = 0x80
    static let encodedBytes = 16

    /// 0 if the request had no valid token.
    package var token: TokenID
    /// The ``TokenPolicy/version`` at the time.
    package var version: LogIndex

    /// The stamp of every request in a cluster that has never had a token.
    package static let none = AuthorizationStamp(token: 0, version: 0)

    package init(token: TokenID, version: LogIndex) {
        self.token = token
        self.version = version
    }

    /// Writes the kind of a request, and the stamp unless its version is 0: members below ``Level/tokens`` could not
    /// read it.
    func write(after kind: UInt8, into buffer: inout ByteBuffer) {
        if version == 0 {
            buffer.writeInteger(kind)
        } else {
            buffer.writeMultipleIntegers(kind | Self.flag, token.rawValue, version.rawValue)
        }
    }

    static func read(from body: inout ByteBuffer) throws(WireError) -> (kind: UInt8, stamp: AuthorizationStamp) {
        guard let kind: UInt8 = body.readInteger() else { throw .truncated("kind of a request") }
        guard kind & flag != 0 else { return (kind, .none) }
        guard let token: TokenID = body.readInteger(), let version: LogIndex = body.readInteger() else {
            throw .truncated("authorization stamp")
        }
        guard version > 0 else { throw .invalid("an authorization stamp has no version") }
        try checkIndex(max(token.createdAt, version))
        return (kind & ~flag, AuthorizationStamp(token: token, version: version))
    }
}
