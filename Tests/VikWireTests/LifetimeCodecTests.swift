import NIOCore
import Testing
import VikTestSupport
import VikWire

@Suite struct LifetimeCodecTests {
    private static let key = Array("key1".utf8)

    @Test(
        arguments: [
            .limited(.seconds(1)), .limited(.seconds(315_360_000)), .leased(1), .leased(.highest), .kept,
        ] as [Lifetime])
    func aLifetimeIsPartOfAPut(_ lifetime: Lifetime) throws {
        let transaction = Transaction(then: [.put(key: Self.key, value: [1, 2], lifetime), .put(key: [1], value: [])])
        let encoded = transaction.encoded()
        #expect(encoded.readableBytes == transaction.encodedBytes)
        #expect(try Transaction(from: encoded) == transaction)
        #expect(Proposal(transaction).level == .lifetimes)
        #expect(Proposal(Transaction(then: [.put(key: [1], value: [])])).level == .transactions)
        for count in 0..<encoded.readableBytes {
            #expect(throws: WireError.self) { try Transaction(from: encoded.getSlice(at: 0, length: count)!) }
        }
        // Builds without lifetimes do not recognize this layout.
        var old = encoded
        old.setInteger(UInt8(1), at: 0)
        #expect(throws: WireError.unknown(field: "operation kind", value: 4)) { try Transaction(from: old) }
    }

    @Test(arguments: [0, 999, 315_360_000_001, .max] as [UInt64]) func aTimeHasBounds(milliseconds: UInt64) {
        let put = Transaction(then: [.put(key: Self.key, value: [], .limited(.milliseconds(milliseconds)))]).encoded()
        #expect(throws: WireError.self) { try Transaction(from: put) }
        let grant = LeaseCommand.grant(ttl: .milliseconds(milliseconds)).encoded()
        #expect(throws: WireError.self) { try LeaseCommand(from: grant) }
    }

    @Test(arguments: [
        ClockEntry(served: .zero),
        ClockEntry(
            served: .seconds(70),
            due: [Deadline(60_000, .key(key)), Deadline(.init(rawValue: .max >> 4), .lease(812))]),
    ])
    func whatTheClockSays(_ entry: ClockEntry) throws {
        let encoded = entry.encoded()
        #expect(try ClockEntry(from: encoded) == entry)
        for count in 0..<encoded.readableBytes {
            #expect(throws: WireError.self) { try ClockEntry(from: encoded.getSlice(at: 0, length: count)!) }
        }
    }

    /// The expiry list is sorted by deadline.
    @Test func deadlinesAreInTheirOrder() {
        let deadlines = [Deadline(255, .lease(9)), Deadline(256, .key([0])), Deadline(256, .key([0, 0]))]
        #expect(zip(deadlines, deadlines.dropFirst()).allSatisfy { $0.bytes.lexicographicallyPrecedes($1.bytes) })
        for bytes in [[0, 0, 0, 0, 0, 0, 0, 1, 1], [0, 0, 0, 0, 0, 0, 0, 1, 3, 1]] as [[UInt8]] {
            #expect(bytes.withUnsafeBytes { Deadline($0) } == nil)
        }
    }

    @Test(arguments: [.grant(ttl: .seconds(30)), .renew([812, 813]), .end(812)] as [LeaseCommand])
    func whatClientsDoWithLeases(_ command: LeaseCommand) throws {
        let encoded = command.encoded()
        #expect(try LeaseCommand(from: encoded) == command)
        for count in 0..<encoded.readableBytes {
            #expect(throws: WireError.self) { try LeaseCommand(from: encoded.getSlice(at: 0, length: count)!) }
        }
    }

    @Test(
        arguments: [
            .leased(7, .granted(id: nil)), .leased(7, .renewed(shortestTTL: .seconds(30), gone: [812])),
            .leased(7, .ended(keys: 3)),
            .leased(7, .ended(keys: nil)), .decided(7, Decision(.otherwise, found: 5, lease: 812), []),
            .decided(7, Decision(.leaseOver, lease: 812), []),
            .decided(
                7, Decision(.then),
                [
                    .value(StoredValue(bytes: key, version: 5, expiration: .after(.milliseconds(1_500)))),
                    .value(StoredValue(bytes: key, version: 5, expiration: .withLease(812))),
                ]),
        ] as [ForwardedReply.Outcome])
    func whatTheLeaderReplies(_ outcome: ForwardedReply.Outcome) throws {
        let message = Message.forwardedReply(ForwardedReply(id: 9, outcome: outcome))
        #expect(try Message(decoding: message.encoded, on: message.channel) == message)
    }
}
