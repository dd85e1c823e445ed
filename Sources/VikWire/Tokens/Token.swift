import NIOCore

/// A name with its rights and the hashes of its secrets. The layout is in `docs/storage-format.md`.
package struct Token: Equatable, Sendable {
    package static let maxCount = 20_000
    package static let maxNameBytes = 64

    package let name: String
    package let id: TokenID
    package var rights: Rights
    /// One, or during a rotation the old one and the new one.
    package var secrets: [SecretHashes]
    /// The last entry after which the token may have lost a right or a secret.
    package var changedAt: LogIndex
    /// The last entry after which it may have gained a right. Below ``Level/safeDefaults`` that is ``changedAt``.
    package var grantedAt: LogIndex
    /// Nil if it never expires. Only a node that checks a request compares it with a clock.
    package var expiry: UnixTime?

    /// Added to the number of secrets if the expiry follows.
    private static let expiryFlag: UInt8 = 0x80
    private static let countOffset: Int = 16

    package init(name: String, id: TokenID, rights: Rights, secret: SecretHashes) {
        self.name = name
        self.id = id
        self.rights = rights
        secrets = [secret]
        changedAt = id.createdAt
        grantedAt = id.createdAt
    }

    package var isRotating: Bool { secrets.count > 1 }

    package var isPermanentAdmin: Bool { rights.isAdmin && expiry == nil }

    package func hasExpired(at time: @autoclosure () -> UnixTime) -> Bool { expiry.map { $0 <= time() } ?? false }

    /// Whether these ``bytes`` have an expiry, which needs ``Level/slots``.
    package static func expires(_ bytes: UnsafeRawBufferPointer) -> Bool {
        bytes.count > countOffset && bytes[countOffset] & expiryFlag != 0
    }

    package static func isValid(name: some Collection<UInt8>) -> Bool {
        1...maxNameBytes ~= name.count
            && name.allSatisfy { byte in
                UInt8(ascii: "a")...UInt8(ascii: "z") ~= byte | 0x20 || "0123456789-_".utf8.contains(byte)
            }
    }

    /// Without the name, which is the key of the record.
    package var bytes: [UInt8] {
        var buffer = ByteBuffer()
        let flag: UInt8 = expiry == nil ? 0 : Self.expiryFlag
        buffer.writeMultipleIntegers(id.rawValue, changedAt.rawValue, UInt8(secrets.count) | flag)
        if let expiry { buffer.writeInteger(expiry.seconds) }
        for secret in secrets { secret.write(into: &buffer) }
        rights.write(into: &buffer)
        if grantedAt != changedAt { buffer.writeInteger(grantedAt.rawValue) }
        return Array(buffer.readableBytesView)
    }

    /// Returns nil if `bytes` is not a valid encoding.
    package init?(name: String, _ bytes: some Collection<UInt8>) {
        var buffer = ByteBuffer(bytes: bytes)
        guard let id: TokenID = buffer.readInteger(), let changedAt: LogIndex = buffer.readInteger(),
            let flaggedCount: UInt8 = buffer.readInteger()
        else { return nil }
        let count: UInt8 = flaggedCount & ~Self.expiryFlag
        if count != flaggedCount {
            guard let seconds: UInt64 = buffer.readInteger(), seconds <= UnixTime.latest.seconds else { return nil }
            expiry = UnixTime(seconds: seconds)
        }
        guard id.isStored, id.createdAt <= changedAt, changedAt <= WireLimits.maxIndex, 1...2 ~= count,
            let secrets = try? (0..<count).map({ _ in try SecretHashes(from: &buffer) }),
            let rights = try? Rights(from: &buffer)
        else { return nil }
        let earlier: LogIndex? = buffer.readInteger()
        guard buffer.readableBytes == 0, earlier.map((id.createdAt..<changedAt).contains) != false else { return nil }
        grantedAt = earlier ?? changedAt
        self.name = name
        self.id = id
        self.changedAt = changedAt
        self.secrets = secrets
        self.rights = rights
    }
}

/// All that a cluster knows of a secret. Secrets are random, so a fast hash is enough.
package struct SecretHashes: Equatable, Sendable {
    package static let digestBytes = 32

    /// The SHA-256 of the secret.
    package let secret: [UInt8]
    /// The SHA-256 of the value that etcd's clients get in exchange for it.
    package let session: [UInt8]

    package init(secret: [UInt8], session: [UInt8]) {
        precondition(secret.count == Self.digestBytes && session.count == Self.digestBytes, "both are digests")
        self.secret = secret
        self.session = session
    }

    func write(into buffer: inout ByteBuffer) {
        buffer.writeBytes(secret + session)
    }

    init(from buffer: inout ByteBuffer) throws(WireError) {
        guard let secret = buffer.readBytes(length: Self.digestBytes),
            let session = buffer.readBytes(length: Self.digestBytes)
        else { throw .truncated("hashes of a secret") }
        self.init(secret: secret, session: session)
    }
}

package enum TokenMode: UInt8, CaseIterable, Sendable {
    case off = 0
    /// Requests that ``enforce`` would reject are counted and logged, and served.
    case observe = 1
    case enforce = 2

    package var name: String { "\(self)" }

    package init?(name: String) {
        guard let mode = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = mode
    }
}

/// The cluster's mode, and when it and the tokens last changed.
package struct TokenPolicy: Equatable, Sendable {
    package var mode = TokenMode.off
    /// The last token entry; 0 in a cluster that has never had one.
    package var version: LogIndex = 0
    /// The last entry that began or ended enforcement.
    package var enforcementChangedAt: LogIndex = 0

    package init() {}

    package var bytes: [UInt8] {
        var buffer = ByteBuffer()
        buffer.writeMultipleIntegers(mode.rawValue, version.rawValue, enforcementChangedAt.rawValue)
        return Array(buffer.readableBytesView)
    }

    /// Returns nil if `bytes` is not a valid encoding.
    package init?(_ bytes: some Collection<UInt8>) {
        var buffer = ByteBuffer(bytes: bytes)
        guard let raw: UInt8 = buffer.readInteger(), let version: LogIndex = buffer.readInteger(),
            let changedAt: LogIndex = buffer.readInteger(),
            let mode = TokenMode(rawValue: raw), 1...WireLimits.maxIndex ~= version, changedAt <= version,
            buffer.readableBytes == 0
        else { return nil }
        self.mode = mode
        self.version = version
        enforcementChangedAt = changedAt
    }
}
