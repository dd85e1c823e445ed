import NIOCore
import Testing
import VikTestSupport
import VikWire

/// Sealing a write.
@Suite struct WriteTests {
    private static let principal = Principal(token: 7, isEnforced: true, isAdmin: false)
    private static let put = Command.put(key: [1], value: [2, 3])
    private static let exists = Transaction.Condition(key: [1], .number(.version, .greater, [0]))

    /// Each body with its payload, and whether that depends on the principal even without an idempotency key.
    private static let samples: [(body: Write.Body, payload: ByteBuffer, isPersonal: Bool)] = {
        var batch = ByteBuffer()
        Command.writeHeader(operationCount: 3, into: &batch)
        Command.writePut(key: [1], value: [], into: &batch)
        Command.writeDelete(key: [2], into: &batch)
        Command.writePut(key: [3], value: [4], into: &batch)
        var samples: [(Write.Body, ByteBuffer, Bool)] = []
        for command in [put, Command.delete(key: [1]), batch] {
            for lifetime in [Lifetime.unlimited, .limited(.seconds(5)), .leased(9), .kept] {
                for conditions in [[], [exists]] where lifetime != .unlimited || !conditions.isEmpty {
                    let transaction = Transaction(if: conditions, command, lifetime)
                    let isLeased = lifetime == .leased(9) && command != Command.delete(key: [1])
                    samples.append((.transaction(transaction), transaction.encoded(), isLeased))
                    samples.append(
                        (.command(command, conditions: conditions, lifetime: lifetime), transaction.encoded(), isLeased)
                    )
                }
            }
        }
        let mixed = Transaction(
            conditions: [.init(key: [1], end: [2], .value(.less, [5])), .init(key: [1], .counter(.equal, 3))],
            then: [.increment(key: [1], by: 1), .touch(key: [2], ttl: .seconds(1), version: nil)],
            otherwise: [.deleteRange(start: [1], end: [], limit: 2), .put(key: [1], value: [6])])
        let leases = [LeaseCommand.grant(ttl: .seconds(5)), .end(9)]
        return samples + [(.transaction(mixed), mixed.encoded(), false)]
            + leases.map { (.lease($0), $0.encoded(), true) }
    }()

    private func seal(_ body: Write.Body, key: Write.Key? = nil, principal: Principal? = nil) throws(Write.Excess)
        -> Proposal
    {
        var write = Write(body)
        write.idempotencyKey = key
        write.principal = principal
        return try write.sealed { ByteBuffer(bytes: $0).sha256 }
    }

    @Test(arguments: [false, true], [false, true])
    func sealingGivesThePayloadAndTheFactsThatDecodingFinds(hasKey: Bool, hasToken: Bool) throws {
        for (body, payload, isPersonal) in Self.samples {
            var expected = hasKey ? IdempotencyKey("k", fingerprinting: payload).marking(payload) : payload
            if hasToken, hasKey || isPersonal { expected = Self.principal.marking(expected) }
            let sealed = try seal(
                body, key: hasKey ? Write.Key(Array("k".utf8)) : nil, principal: hasToken ? Self.principal : nil)
            #expect(try sealed == Proposal(decoding: expected, as: sealed.kind), "\(body)")
        }
    }

    @Test func aPlainPutStaysACommandUnlessItHasAKey() throws {
        #expect(try seal(.command(Self.put), principal: Self.principal) == Proposal(command: Self.put))
        let blind = Transaction.encoded(Self.put)
        let expected = Proposal(.transaction, IdempotencyKey("k", fingerprinting: blind).marking(blind))
        #expect(try seal(.command(Self.put), key: Write.Key(Array("k".utf8))) == expected)
    }

    @Test func anOutlineHasNoValues() throws {
        let transaction = Transaction(
            conditions: [.init(key: [1], .value(.equal, [2]))], then: [.put(key: [3], value: [4])],
            otherwise: [.put(key: [5], value: [6], .kept)])
        let outline = Transaction(
            conditions: [.init(key: [1], .value(.equal, []))], then: [.put(key: [3], value: [])],
            otherwise: [.put(key: [5], value: [], .kept)])
        #expect(try seal(.transaction(transaction)).outline == .transaction(outline))
    }

    @Test func aNarrowedRangeDeleteHasTheDigestOfTheWholeRequest() throws {
        let whole = Transaction(then: [.deleteRange(start: [1], end: [9], limit: 5)])
        let part = Transaction(then: [.deleteRange(start: [1], end: [4], limit: 5)])
        var key = Write.Key(Array("k".utf8))
        key.whole = whole
        key.continuation = [4]
        let expected = IdempotencyKey("k", fingerprinting: whole.encoded(), continuation: [4])
        #expect(try seal(.transaction(part), key: key).payload == expected.marking(part.encoded()))
    }

    @Test func aFullEntryDropsItsFingerprintAndThenRejectsEachPart() throws {
        func seal(room: Int, principal: Principal? = nil) throws(Write.Excess) -> Proposal {
            let value = [UInt8](repeating: 0, count: WireLimits.maxValueBytes)
            var transaction = Transaction(then: .init(repeating: .put(key: [1], value: value), count: 8))
            transaction.otherwise = [.put(key: [1], value: [])]
            let rest = WireLimits.maxEntryPayloadBytes - room - transaction.encodedBytes
            transaction.otherwise = [.put(key: [1], value: Array(value.prefix(rest)))]
            return try self.seal(.transaction(transaction), key: Write.Key([1]), principal: principal)
        }
        #expect(try seal(room: 31 + 34).level == .cleanup)
        #expect(try seal(room: 31 + 33).level == .idempotencyKeys)
        #expect(try seal(room: 31).payload.readableBytes == WireLimits.maxEntryPayloadBytes)
        #expect(try seal(room: 31 + 10, principal: Self.principal).hasPrincipal)
        #expect(throws: Write.Excess.principal) { try seal(room: 31 + 9, principal: Self.principal) }
        #expect(throws: Write.Excess.idempotencyKey) { try seal(room: 30) }
        #expect(throws: Write.Excess.body) { try seal(room: -1) }
    }

    @Test func resealingGivesWhatSealingForThatPrincipalDoes() throws {
        let principals = [nil, Self.principal, Principal(token: 8, isEnforced: false, isAdmin: true)]
        for (body, _, _) in Self.samples {
            for (before, after) in principals.flatMap({ before in principals.map { (before, $0) } }) {
                var proposal = try seal(body, principal: before)
                try proposal.reseal(for: after)
                #expect(try proposal == seal(body, principal: after))
            }
        }
    }
}
