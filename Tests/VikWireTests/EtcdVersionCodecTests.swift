import NIOCore
import Testing
import VikTestSupport
import VikWire

@Suite struct EtcdVersionCodecTests {
    @Test func conditionOnTheEtcdVersionNeedsItsOwnLayoutAndLevel() throws {
        let transaction = Transaction(
            conditions: [.init(key: [1], .number(.etcdVersion, .equal, [3])), .init(key: [2], .counter(.less, 5))],
            then: [.put(key: [1], value: [], .limited(.seconds(1)))])
        var encoded = transaction.encoded()
        #expect(try Transaction(from: encoded) == transaction)
        #expect(Proposal(transaction).level == .safeDefaults)
        encoded.setInteger(UInt8(8), at: 0)
        #expect(throws: WireError.unknown(field: "condition", value: 6)) { try Transaction(from: encoded) }
    }

    @Test(arguments: [nil, .withLease(812)] as [Expiration?])
    func replyCarriesAnEtcdVersionOnlyIfItIsNotImplied(expiration: Expiration?) throws {
        var value = StoredValue(bytes: [1], version: 9, created: 5, writes: 2, expiration: expiration)
        let implied = reply(value)
        value.etcdVersion = 6
        let explicit = reply(value)
        #expect(explicit.encoded.readableBytes == implied.encoded.readableBytes + 9)
        for message in [implied, explicit] {
            #expect(try Message(decoding: message.encoded, on: message.channel) == message)
        }
    }

    private func reply(_ value: StoredValue) -> Message {
        .forwardedReply(ForwardedReply(id: 9, outcome: .decided(7, Decision(.then), [.value(value)])))
    }
}
