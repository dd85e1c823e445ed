import Testing
import VikStorage
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// Invariant 61.
@Suite struct LaterRevocationTests {
    private static let keys: [[UInt8]] = [[], [1], [2], [1, 1], [1, 2]]

    /// Everything that some rights allow, for a few keys.
    private func actions(_ rights: Rights) -> Set<String> {
        var allowed = ["admin": rights.isAdmin, "metrics": rights.mayReadMetrics, "backup": rights.mayBackUp]
        for key in Self.keys {
            allowed["read \(key)"] = rights.readable.contains(key)
            allowed["write \(key)"] = rights.writable.contains(key)
            allowed["history \(key)"] = rights.historical.contains(key)
        }
        return Set(allowed.filter(\.value).keys)
    }

    @Test func intersectionAllowsExactlyWhatBothAllow() {
        var random = SplitMix64(seed: 1)
        let pool: [Right] = Self.keys.flatMap { [.read($0), .write($0), .history($0)] } + [.metrics, .backup, .admin]
        for _ in 0..<3_000 {
            let pair = (0..<2).map { _ in
                Rights(Array(pool.shuffled(using: &random).prefix(.random(in: 0...4, using: &random))))
            }
            #expect(
                actions(pair[0].intersection(pair[1])) == actions(pair[0]).intersection(actions(pair[1])), "\(pair)")
            #expect(pair[0].includes(pair[1]) == actions(pair[0]).isSuperset(of: actions(pair[1])), "\(pair)")
        }
    }

    @Test func intersectionStaysWithinTheLimits() {
        let reads = Rights((0..<63).map { .read([$0]) } + [.write([])])
        let writes = Rights((0..<63).map { .write([$0]) } + [.read([])])
        let common = reads.intersection(writes)
        #expect(common.all.count == Rights.maxPrefixes && reads.includes(common) && writes.includes(common))
    }

    @Test func eachSecretMayDoExactlyWhatItMayInBothStates() {
        func powers(_ table: TokenTable) -> Set<String> {
            Set(
                table.all.flatMap { token in
                    token.secrets.flatMap { secret in
                        (actions(token.rights) + ["exist"]).map { "\(token.id) \(secret.secret) \($0)" }
                    }
                })
        }
        for seed in UInt64(0)..<1_000 {
            var random = SplitMix64(seed: seed)
            var later = TokenTable()
            var index: LogIndex = 1
            func apply(_ commands: [TokenCommand], to table: inout TokenTable) {
                for command in commands {
                    index += 1
                    _ = table.apply(command, at: index, level: .newest)
                }
            }
            apply((0..<20).map { _ in .random(&random) }, to: &later)
            let earlier = later
            apply((0..<6).map { _ in .random(&random) }, to: &later)
            let revocations = LaterRevocations(of: earlier, in: later)
            var restored = earlier
            apply(revocations.commands, to: &restored)
            #expect(powers(restored) == powers(earlier).intersection(powers(later)), "seed \(seed)")
            let isEnforced = [earlier, later].contains { $0.policy.mode == .enforce }
            #expect((restored.policy.mode == .enforce) == isEnforced, "seed \(seed)")
            #expect(revocations.locksOutAdmins == (isEnforced && !restored.all.contains(where: \.rights.isAdmin)))
            for token in restored.all { #expect(Token(name: token.name, token.bytes) == token) }
        }
    }

    @Test func rotationThatBeganInAGapWithdrawsTheOldSecret() throws {
        var tokens = TokenTable()
        var random = SplitMix64(seed: 1)
        while tokens.all.isEmpty { _ = tokens.apply(.random(&random), at: 5, level: .newest) }
        let name = tokens.all[0].name
        let finish = Proposal(TokenCommand.finishRotation(name: name))
        for (index, isComplete) in [(LogIndex(6), true), (9, false)] {
            var later = LaterTokens(tokens, at: 5)
            try later.apply(Entry(index: index, term: 1, kind: .token, payload: finish.payload))
            #expect(later.isComplete == isComplete && (later.tokens[name] != nil) == isComplete)
        }
    }
}
