import NIOCore

/// The encoding of a decision, both in replies to other nodes and in the state machine.
///
///     offset size
///     0      1    outcome, plus 0x80 if a lease id is present, 0x40 if the index of the first run is, 0x20 if that
///                 replay is exact, and 0x10 if numbers are present
///     1      8    version that was found
///     9      2    number of deletions, then those optional fields (8 each), then for each deletion:
///     0      2    number of keys
///     2      2    length of the first remaining key, then that key
///
/// The results of increments follow: their count (2), and each number (8).
extension Decision {
    private static let leaseFlag: UInt8 = 0x80
    private static let repetitionFlag: UInt8 = 0x40
    private static let exactFlag: UInt8 = 0x20
    private static let numbersFlag: UInt8 = 0x10
    private static let outcomeMask: UInt8 = 0x0F

    package var encodedBytes: Int {
        let optionalFields: Int = (lease == 0 ? 0 : 8) + (firstRun == 0 ? 0 : 8)
        let numberBytes: Int = numbers.isEmpty ? 0 : 2 + 8 * numbers.count
        return deletions.reduce(11 + optionalFields + numberBytes) { $0 + 4 + ($1.next?.count ?? 0) }
    }

    package func write(into buffer: inout ByteBuffer) { buffer.writeFields(count: encodedBytes, write(to:)) }

    package func write(to fields: inout FieldWriter) {
        let flags =
            (lease == 0 ? 0 : Self.leaseFlag) | (firstRun == 0 ? 0 : Self.repetitionFlag)
            | (isExactReplay ? Self.exactFlag : 0) | (numbers.isEmpty ? 0 : Self.numbersFlag)
        fields.write(outcome.rawValue | flags)
        fields.write(found.rawValue)
        fields.write(UInt16(deletions.count))
        if lease != 0 { fields.write(lease.rawValue) }
        if firstRun != 0 { fields.write(firstRun.rawValue) }
        for deletion in deletions {
            fields.write(UInt16(deletion.count))
            fields.write(UInt16(deletion.next?.count ?? 0))
            fields.write(deletion.next ?? [])
        }
        guard !numbers.isEmpty else { return }
        fields.write(UInt16(numbers.count))
        for number in numbers { fields.write(UInt64(bitPattern: number)) }
    }

    package init(from body: inout ByteBuffer) throws(WireError) {
        guard let rawOutcome: UInt8 = body.readInteger(), let found: LogIndex = body.readInteger(),
            let count: UInt16 = body.readInteger()
        else {
            throw .truncated("decision")
        }
        guard let outcome = Outcome(rawValue: rawOutcome & Self.outcomeMask) else {
            throw .unknown(field: "decision", value: UInt64(rawOutcome))
        }
        try checkIndex(found)
        self.init(outcome, found: found)
        if rawOutcome & Self.leaseFlag != 0 {
            lease = LeaseID(rawValue: try Self.nonzeroNumber(from: &body, "a lease without an id"))
            try lease.checkLimit()
        }
        if rawOutcome & Self.repetitionFlag != 0 {
            let index = try Self.nonzeroNumber(from: &body, "a duplicate transaction refers to entry 0")
            firstRun = LogIndex(rawValue: index)
            try checkIndex(firstRun)
        }
        isExactReplay = rawOutcome & Self.exactFlag != 0
        guard firstRun != 0 || !isExactReplay else { throw .invalid("an exact replay without a first run") }
        for _ in 0..<count {
            guard let (deleted, length) = body.readMultipleIntegers(as: (UInt16, UInt16).self),
                let next = body.readBytes(length: Int(length))
            else { throw .truncated("decision") }
            guard next.count <= WireLimits.maxKeyBytes else { throw .invalid("a key of \(next.count) bytes") }
            deletions.append(Deletion(count: Int(deleted), next: next.isEmpty ? nil : next))
        }
        guard rawOutcome & Self.numbersFlag != 0 else { return }
        guard let numberCount: UInt16 = body.readInteger() else { throw .truncated("decision") }
        guard 1...WireLimits.maxOperationsPerCommand ~= Int(numberCount) else {
            throw .invalid("\(numberCount) numbers in a decision")
        }
        for _ in 0..<numberCount {
            guard let number: Int64 = body.readInteger() else { throw .truncated("decision") }
            numbers.append(number)
        }
    }

    private static func nonzeroNumber(from body: inout ByteBuffer, _ violation: String) throws(WireError) -> UInt64 {
        guard let number: UInt64 = body.readInteger() else { throw .truncated("decision") }
        guard number > 0 else { throw .invalid(violation) }
        return number
    }
}
