import NIOCore
import Testing
import VikTestSupport
import VikWire

@Suite struct TransactionTests {
    private static let example = Transaction(
        conditions: [.init(key: Array("key1".utf8), .number(.version, .equal, [1_001]))],
        then: [.put(key: Array("key1".utf8), value: Array("value".utf8))],
        otherwise: [.deleteRange(start: Array("a".utf8), end: Array("b".utf8), limit: 10)])

    @Test func theSpecification() throws {
        #expect(Self.example.encoded() == SpecExamples["transaction"])
        #expect(try Transaction(from: SpecExamples["transaction"]) == Self.example)
    }

    @Test func whatIsCutOffOrTooLongIsRejected() {
        let whole = Self.example.encoded()
        for count in 0..<whole.readableBytes {
            #expect(throws: WireError.self) { try Transaction(from: whole.getSlice(at: 0, length: count)!) }
        }
        var long = whole
        long.writeInteger(UInt8(0))
        #expect(throws: WireError.self) { try Transaction(from: long) }
    }

    /// Tries out-of-range values, and values that only a later build knows, in each meaningful field.
    @Test(arguments: [
        (0, 3), (1, 0xFF), (3, 0xFF), (5, 0xFF), (7, 0), (7, 5), (8, 0), (8, 5), (9, 0xFF), (11, 0xFF), (14, 7),
        (27, 0), (27, 4), (28, 0xFF), (30, 0xFF), (43, 4), (44, 0xFF), (46, 0xFF), (51, 0xFF),
    ]) func whatIsUnknownIsRejected(offset: Int, value: UInt8) {
        var payload = Self.example.encoded()
        payload.setInteger(value, at: offset)
        #expect(throws: WireError.self) { try Transaction(from: payload) }
    }

    @Test func anOrderHasOneOperand() {
        var transaction = Self.example
        transaction.conditions[0].test = .number(.writes, .less, [1, 2])
        #expect(throws: WireError.invalid("an ordering comparison has more than one operand")) {
            try Transaction(from: transaction.encoded())
        }
    }
}
