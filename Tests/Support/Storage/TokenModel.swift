import NIOCore
import VikNetwork
import VikTestSupport
import VikWire

/// A model of a cluster's tokens, independent of the node's table and of its matching of prefixes.
package struct TokenModel: Equatable {
    package struct Holder: Equatable {
        package let id: TokenID
        var rights: [Right]
        var secrets: [SecretHashes]
        var expiry: UnixTime?

        package init(_ token: Token) {
            id = token.id
            rights = token.rights.all
            secrets = token.secrets
            expiry = token.expiry
        }
    }

    package internal(set) var tokens: [String: Holder] = [:]
    package internal(set) var mode = TokenMode.off

    package init() {}

    mutating func apply(_ command: TokenCommand, at index: LogIndex) -> TokenOutcome {
        let name = command.name ?? ""
        let secrets = tokens[name]?.secrets.count
        switch command {
        case .setMode(let new): mode = new
        case .create(_, let secret, let rights):
            guard secrets == nil else { return .exists }
            tokens[name] = Holder(Token(name: name, id: TokenID(createdAt: index), rights: rights, secret: secret))
        case .createDated(_, let secret, let rights, let dating):
            let now = dating.time.seconds
            guard secrets == nil || tokens[name]?.expiry?.seconds ?? .max <= now else { return .exists }
            let forgotten = tokens.filter {
                $0.key != name && $0.value.expiry.map { $0.seconds + 86_400 <= now } == true
            }
            if let oldest = forgotten.min(by: { $0.value.id.rawValue < $1.value.id.rawValue }) {
                tokens[oldest.key] = nil
            }
            tokens[name] = Holder(Token(name: name, id: TokenID(createdAt: index), rights: rights, secret: secret))
            if dating.seconds > 0 { tokens[name]?.expiry = UnixTime(seconds: now + UInt64(dating.seconds) + 1) }
        case _ where secrets == nil: return .notFound
        case .update(_, let rights): tokens[name]?.rights = rights.all
        case .delete: tokens[name] = nil
        case .beginRotation where secrets == 2: return .alreadyRotating
        case .beginRotation(_, let secret): tokens[name]?.secrets.append(secret)
        case _ where secrets == 1: return .notRotating
        case .finishRotation: tokens[name]?.secrets.removeFirst()
        case .cancelRotation: tokens[name]?.secrets.removeLast()
        }
        return .done
    }

    /// Whether a client with `token`, which is `NAME.SECRET`, may use a key.
    package func allows(_ token: String?, toWrite isWrite: Bool, _ key: String) -> Bool {
        guard mode == .enforce else { return true }
        guard let parts = token?.split(separator: "."), let holder = tokens[String(parts[0])],
            holder.secrets.contains(TokenSecret(text: parts[1].utf8).hashes)
        else { return false }
        return grants(String(parts[0]), toWrite: isWrite, key)
    }

    /// Whether the token with this name has the right, whatever the mode.
    package func grants(_ name: String, toWrite isWrite: Bool, _ key: String) -> Bool {
        (tokens[name]?.rights ?? []).contains { right in
            switch right {
            case .admin: true
            case .metrics, .backup: false
            case .read(let prefix), .history(let prefix): !isWrite && key.utf8.starts(with: prefix)
            case .write(let prefix): isWrite && key.utf8.starts(with: prefix)
            }
        }
    }
}

extension TokenCommand {
    /// A command for one of three names.
    ///
    /// - Parameter mayExpire: whether the cluster's level allows tokens that expire.
    package static func random(_ random: inout SplitMix64, mayExpire: Bool = false) -> TokenCommand {
        let name = ["a", "b", "c"].randomElement(using: &random)!
        let secret = TokenSecret(text: "\(random.next())".utf8).hashes
        let rights = Rights(
            [.read([]), .read([0, 255]), .write([97]), .metrics, .admin].filter { _ in .random(using: &random) })
        if mayExpire, Int.random(in: 0..<3, using: &random) == 0 {
            // A leader's clock may be wrong in either direction.
            let time = UnixTime(seconds: [0, 100, 101, 86_500, 200_000].randomElement(using: &random)!)
            let dating = Dating(time: time, seconds: [0, 99, 99].randomElement(using: &random)!)
            return .createDated(name: name, secret, rights, dating)
        }
        return [
            .create(name: name, secret, rights), .create(name: name, secret, rights), .update(name: name, rights),
            .delete(name: name), .beginRotation(name: name, secret), .finishRotation(name: name),
            .cancelRotation(name: name), .setMode(.allCases.randomElement(using: &random)!),
        ].randomElement(using: &random)!
    }
}

extension Principal {
    /// Marks half of the payloads, with one of three tokens.
    package static func markingAtRandom(_ payload: ByteBuffer, _ random: inout SplitMix64) -> ByteBuffer {
        guard Bool.random(using: &random) else { return payload }
        let isEnforced = Int.random(in: 0..<6, using: &random) > 0
        let isAdmin = Int.random(in: 0..<6, using: &random) == 0
        return Principal(
            token: TokenID(UInt64.random(in: 1...3, using: &random)), isEnforced: isEnforced, isAdmin: isAdmin
        ).marking(
            payload)
    }
}
