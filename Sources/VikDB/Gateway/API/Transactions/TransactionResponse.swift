import VikWire

extension Response {
    /// - Parameter version: the index of the transaction's entry; nil if it wrote nothing.
    static func transactionDone(
        _ decision: Decision, _ reads: [TransactionReadResult], of request: TransactionRequest, version: LogIndex?,
        index: LogIndex
    ) -> Response {
        var valueBytes = 0
        for case .value(let value?) in reads { valueBytes += Base64.encodedCount(value.bytes.count) }
        let succeeded = decision.outcome == .then
        let items = succeeded ? request.then.items : request.otherwise.items
        // Each kind of result is in the order of the operations that have one.
        var reads = reads[...]
        var deletions = decision.deletions[...]
        var numbers = decision.numbers[...]
        return .success(capacity: 128 + valueBytes + 96 * items.count) { json in
            json.field("succeeded", succeeded)
            if let version { json.field("version", version) } else { json.field("index", index) }
            json.objects("results", items) { json, item in
                json.field("op", item.operationName)
                switch item {
                case .get: json.writeFields(of: reads.popFirst() ?? .omitted)
                case .put(let returnsPrevious), .delete(let returnsPrevious):
                    guard returnsPrevious else { return }
                    let previous = reads.popFirst() ?? .omitted
                    json.object("previous") { $0.writeFields(of: previous) }
                case .increment:
                    let number: Int64 = numbers.popFirst() ?? 0
                    json.field("number", number)
                case .touch: break
                case .deleteRange:
                    let count: Int = deletions.popFirst()?.count ?? 0
                    json.field("deleted", count)
                }
            }
        }
    }
}

extension JSONWriter {
    fileprivate mutating func writeFields(of read: TransactionReadResult) {
        switch read {
        case .omitted, .range: field("omitted", true)
        case .value(nil):
            nullField("value")
            field("version", 0)
            field("created", 0)
            field("writes", 0)
        case .value(let value?):
            field("value", base64: value.bytes.span)
            field("version", value.version)
            writeMetadata(value.metadata)
        }
    }
}

extension TransactionRequest.Item {
    fileprivate var operationName: String {
        switch self {
        case .get: "get"
        case .put: "put"
        case .delete: "delete"
        case .increment: "increment"
        case .touch: "touch"
        case .deleteRange: "delete_range"
        }
    }
}
