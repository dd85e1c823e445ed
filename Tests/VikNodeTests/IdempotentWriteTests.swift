import Testing
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// What writes with an idempotency key cost a node, and what it reports about them.
@Suite struct IdempotentWriteTests {
    private static func put(_ key: String, _ lifetime: Lifetime = .unlimited) -> Proposal {
        let payload = Transaction(then: [.put(key: [1], value: [], lifetime)]).encoded()
        return Proposal(.transaction, IdempotencyKey(key, fingerprinting: payload).marking(payload))
    }

    @Test func aSmallTransactionNeedsNoApplyLane() throws {
        let node = try ShellHarness(appliesAtOnce: true)
        let write = node.propose(Self.put("a"))
        node.run(.log)
        #expect(node.isWritten(write))
    }

    @Test func keysNeedAClockEntryOncePerSecondAndLifetimesAlways() throws {
        let node = try ShellHarness()
        var count = 0
        func entries(for lifetime: Lifetime) -> Int {
            let before = node.engine.appliedIndex
            count += 1
            _ = node.propose(Self.put("\(count)", lifetime))
            node.run(.log, .apply)
            return node.engine.appliedIndex - before
        }
        node.tick(110)
        #expect(entries(for: .unlimited) == 2)
        node.tick(90)
        #expect(entries(for: .unlimited) == 1)
        node.tick(20)
        #expect(entries(for: .unlimited) == 2)
        #expect(entries(for: .limited(.seconds(60))) == 2)
    }

    @Test func aNodeWarnsOnceBeforeTheLimitOfKeys() throws {
        var options = ShellHarness.impatient
        options.maxIdempotencyKeys = 10
        let node = try ShellHarness(options: options)
        var warnings: [Int] = []
        for number in 1...9 {
            _ = node.propose(Self.put("\(number)"))
            node.tick(20)
            warnings.append(node.status.idempotencyWarnings.count)
        }
        #expect(warnings == [0, 0, 0, 0, 0, 0, 0, 1, 1])
        #expect(node.lines.count { $0.contains("-max-idempotency-keys") } == 1)
    }
}
