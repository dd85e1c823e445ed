import NIOCore
import Synchronization
import VikWire

/// When this process last saw each secret of each token. It is neither logged nor stored, so that using a token costs
/// no write. Thread-safe.
package final class TokenUsage: Sendable {
    /// The last use of one secret. Requests update it without a lock.
    package final class Secret: Sendable {
        /// Unix time; 0 for never.
        fileprivate let second = Atomic<UInt64>(0)

        package func noteUse() {
            let now = WallClock.now.seconds
            if second.load(ordering: .relaxed) != now { second.store(now, ordering: .relaxed) }
        }
    }

    /// Each token's secrets, by their fingerprints.
    private let secrets = Mutex<[TokenID: [UInt64: Secret]]>([:])
    private let start = WallClock.now

    package init() {}

    package func secret(_ hashes: SecretHashes, of token: TokenID) -> Secret {
        secrets.withLock { secrets in
            let secret = secrets[token]?[hashes.fingerprint] ?? Secret()
            secrets[token, default: [:]][hashes.fingerprint] = secret
            return secret
        }
    }

    /// Forgets all other secrets of a token.
    package func keep(_ kept: [SecretHashes], of token: TokenID) {
        let fingerprints = kept.map(\.fingerprint)
        secrets.withLock { secrets in
            let remaining = secrets[token]?.filter { fingerprints.contains($0.key) }
            secrets[token] = kept.isEmpty ? nil : remaining
        }
    }

    package func report(on tokens: [TokenID]) -> TokenUsageReport {
        var report = TokenUsageReport(since: start)
        secrets.withLock { secrets in
            for token in tokens {
                for (fingerprint, secret) in secrets[token] ?? [:] {
                    report.add(token, fingerprint, UnixTime(seconds: secret.second.load(ordering: .relaxed)))
                }
            }
        }
        return report
    }
}

/// What one or more nodes know about the use of some tokens. The text form is in `proto-spec.md`.
package struct TokenUsageReport: Sendable {
    /// The time from which all these nodes have been running.
    package private(set) var since: UnixTime
    private var uses: [TokenID: [UInt64: UnixTime]] = [:]

    fileprivate init(since: UnixTime) {
        self.since = since
    }

    fileprivate mutating func add(_ token: TokenID, _ fingerprint: UInt64, _ time: UnixTime) {
        let knownSeconds: UInt64 = uses[token]?[fingerprint]?.seconds ?? 0
        guard time.seconds > knownSeconds else { return }
        uses[token, default: [:]][fingerprint] = time
    }

    /// The time at which each secret was last used, if it was.
    package func lastUses(of token: Token) -> [UnixTime?] { token.secrets.map { uses[token.id]?[$0.fingerprint] } }

    package var text: ByteBuffer {
        var text = ByteBuffer(string: "\(since.seconds)\n")
        for (token, secrets) in uses {
            for (fingerprint, time) in secrets { text.writeString("\(token) \(fingerprint) \(time.seconds)\n") }
        }
        return text
    }

    /// Adds another node's ``text``: a line with its start time, then lines with a token, a fingerprint and a time.
    package mutating func merge(_ text: ByteBuffer) {
        for line in String(buffer: text).split(separator: "\n") {
            let numbers = line.split(separator: " ").compactMap { UInt64($0) }
            if numbers.count == 1 { since = max(since, UnixTime(seconds: numbers[0])) }
            if numbers.count == 3 { add(TokenID(rawValue: numbers[0]), numbers[1], UnixTime(seconds: numbers[2])) }
        }
    }
}

extension SecretHashes {
    /// The first eight bytes of the hash, which distinguish the secrets of one token.
    fileprivate var fingerprint: UInt64 { secret.prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }
}
