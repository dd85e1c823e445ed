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
            let now = WallClock.seconds
            if second.load(ordering: .relaxed) != now { second.store(now, ordering: .relaxed) }
        }
    }

    private let secrets = Mutex<[TokenID: [UInt64: Secret]]>([:])
    private let start = WallClock.seconds

    package func secret(_ hashes: SecretHashes, of token: TokenID) -> Secret {
        secrets.withLock { secrets in
            let secret = secrets[token]?[hashes.fingerprint] ?? Secret()
            secrets[token, default: [:]][hashes.fingerprint] = secret
            return secret
        }
    }

    /// Forgets all other secrets of a token.
    func keep(_ kept: [SecretHashes], of token: TokenID) {
        secrets.withLock { secrets in
            secrets[token] = kept.isEmpty ? nil : secrets[token]?.filter { kept.map(\.fingerprint).contains($0.key) }
        }
    }

    package func report(on tokens: [TokenID]) -> TokenUsageReport {
        var report = TokenUsageReport(since: start)
        secrets.withLock { secrets in
            for token in tokens {
                for (fingerprint, secret) in secrets[token] ?? [:] {
                    report.add(token, fingerprint, secret.second.load(ordering: .relaxed))
                }
            }
        }
        return report
    }
}

/// What one or more nodes know about the use of some tokens. The text form is in `proto-spec.md`.
package struct TokenUsageReport: Sendable {
    /// The Unix time from which all these nodes have been running.
    package private(set) var since: UInt64
    private var seconds: [TokenID: [UInt64: UInt64]] = [:]

    fileprivate init(since: UInt64) {
        self.since = since
    }

    fileprivate mutating func add(_ token: TokenID, _ fingerprint: UInt64, _ second: UInt64) {
        guard second > seconds[token]?[fingerprint] ?? 0 else { return }
        seconds[token, default: [:]][fingerprint] = second
    }

    /// The Unix time at which each secret was last used, if it was.
    package func lastUses(of token: Token) -> [UInt64?] { token.secrets.map { seconds[token.id]?[$0.fingerprint] } }

    package var text: ByteBuffer {
        var text = ByteBuffer(string: "\(since)\n")
        for (token, secrets) in seconds {
            for (fingerprint, second) in secrets { text.writeString("\(token) \(fingerprint) \(second)\n") }
        }
        return text
    }

    /// Adds another node's ``text``.
    package mutating func merge(_ text: ByteBuffer) {
        for line in String(buffer: text).split(separator: "\n") {
            let numbers = line.split(separator: " ").compactMap { UInt64($0) }
            if numbers.count == 1 { since = max(since, numbers[0]) }
            if numbers.count == 3 { add(numbers[0], numbers[1], numbers[2]) }
        }
    }
}

extension SecretHashes {
    /// Tells the secrets of a token apart.
    fileprivate var fingerprint: UInt64 { secret.prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }
}
