import NIOCore
import Testing
import VikTestSupport
import VikWire

@Suite struct IdempotencyKeyTests {
    private static let transaction = Transaction(then: [.put(key: [1], value: [2, 3])])

    private static func marked(_ key: [UInt8], since: LogIndex = 0) -> Transaction {
        var transaction = transaction
        transaction.idempotencyKey = IdempotencyKey(key, for: transaction.encoded(), since: since)
        return transaction
    }

    @Test(arguments: [([9], 0), ([UInt8](repeating: 7, count: 255), WireLimits.maxIndex)] as [([UInt8], LogIndex)])
    func aKeyStandsInFrontOfATransaction(_ key: [UInt8], since: LogIndex) throws {
        let transaction = Self.marked(key, since: since)
        let encoded = transaction.encoded()
        #expect(try Transaction(from: encoded) == transaction)
        #expect(Proposal(transaction).level == .idempotencyKeys)
        #expect(
            encoded.getSlice(at: 30 + key.count, length: encoded.readableBytes - 30 - key.count)
                == Self.transaction.encoded())
        for count in 0..<encoded.readableBytes {
            #expect(throws: WireError.self) { try Transaction(from: encoded.getSlice(at: 0, length: count)!) }
        }
    }

    @Test func aFingerprintNeedsLevel5() throws {
        let plain = Self.transaction.encoded()
        let key = IdempotencyKey("k", fingerprinting: plain, continuation: [7])
        let proposal = Proposal(.transaction, key.marking(plain))
        #expect(try Transaction(from: proposal.payload).idempotencyKey == key)
        #expect(proposal.level == .cleanup)
        for count in 0..<proposal.payload.readableBytes {
            #expect(throws: WireError.self) { try Transaction(from: proposal.payload.getSlice(at: 0, length: count)!) }
        }
    }

    @Test(arguments: [LeaseCommand.grant(ttl: .seconds(1)), .end(7)])
    func aLeaseCommandCarriesItsKey(command: LeaseCommand) throws {
        let key = IdempotencyKey("k", fingerprinting: command.encoded())
        let proposal = Proposal(.lease, key.marking(command.encoded()))
        #expect(try LeaseCommand(from: proposal.payload) == command)
        var rest = proposal.payload
        #expect(try LeaseCommand.removePrefixes(from: &rest).key == key)
    }

    @Test func aRenewalCannotHaveAKey() {
        let renewal = LeaseCommand.renew([7]).encoded()
        #expect(throws: WireError.self) {
            try LeaseCommand(from: IdempotencyKey("k", fingerprinting: renewal).marking(renewal))
        }
    }

    @Test func whatNoNodeSends() {
        #expect(throws: WireError.self) { try Transaction(from: Self.marked([]).encoded()) }
        let twice = IdempotencyKey([1], for: ByteBuffer()).marking(Self.marked([1]).encoded())
        #expect(throws: WireError.self) { try Transaction(from: twice) }
        var many = Self.marked([1])
        many.then = [Transaction.Operation](repeating: .deleteRange(start: [], end: [1], limit: 1), count: 129)
        #expect(throws: WireError.self) { try Transaction(from: many.encoded()) }
    }

    @Test func whatTheLeaderRepliesToARepetition() throws {
        var decision = Decision(.otherwise, found: 5, lease: 812)
        decision.firstRun = 7
        for decision in [decision, Decision(.keyReused), Decision(.keyForgotten), Decision(.tooManyKeys)] {
            let message = Message.forwardedReply(ForwardedReply(id: 9, outcome: .decided(9, decision, [])))
            #expect(try Message(decoding: message.encoded, on: message.channel) == message)
        }
    }
}
