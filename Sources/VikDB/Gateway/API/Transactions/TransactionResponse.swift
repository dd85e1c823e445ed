import NIOCore
import VikWire

extension Response {
    /// - Parameter version: the index of the transaction's entry; nil if it wrote nothing.
    static func transactionDone(
        _ decision: Decision, _ reads: [TransactionReadResult], of request: TransactionRequest, version: LogIndex?,
        index: LogIndex
    ) -> Response {
        let bytes = reads.reduce(0) { sum, read in
            if case .value(let value?) = read { sum + Base64.encodedCount(value.bytes.count) } else { sum }
        }
        let succeeded = decision.outcome == .then
        let items = succeeded ? request.then.items : request.otherwise.items
        var response = Response(.ok, bodyCapacity: 128 + bytes + 96 * items.count)
        response.write(succeeded ? #"{"success":true,"succeeded":true"# : #"{"success":true,"succeeded":false"#)
        response.write(version == nil ? #","index":"# : #","version":"#)
        response.write(version ?? index)
        response.write(#","results":["#)
        var (reads, deletions, numbers) = (reads[...], decision.deletions[...], decision.numbers[...])
        for (position, item) in items.enumerated() {
            if position > 0 { response.write(",") }
            switch item {
            case .get:
                response.write(#"{"op":"get","#)
                response.writeFields(of: reads.popFirst() ?? .omitted)
            case .put(let returnsPrevious), .delete(let returnsPrevious):
                response.write(item.isPut ? #"{"op":"put""# : #"{"op":"delete""#)
                guard returnsPrevious else { break }
                response.write(#","previous":{"#)
                response.writeFields(of: reads.popFirst() ?? .omitted)
                response.write("}")
            case .increment:
                response.write(#"{"op":"increment","number":"#)
                response.body.writeString(String(numbers.popFirst() ?? 0))
            case .touch: response.write(#"{"op":"touch""#)
            case .deleteRange:
                response.write(#"{"op":"delete_range","deleted":"#)
                response.write(UInt64(deletions.popFirst()?.count ?? 0))
            }
            response.write("}")
        }
        response.write("]}")
        return response
    }

    private mutating func writeFields(of read: TransactionReadResult) {
        switch read {
        case .omitted, .range: write(#""omitted":true"#)
        case .value(nil): write(#""value":null,"version":0,"created":0,"writes":0"#)
        case .value(let value?):
            write(#""value":""#)
            Base64.encode(value.bytes.span, into: &body)
            write(#"","version":"#)
            write(value.version)
            body.writeMetadata(value.metadata)
        }
    }
}

extension TransactionRequest.Item {
    fileprivate var isPut: Bool { if case .put = self { true } else { false } }
}
