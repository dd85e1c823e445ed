import NIOCore

/// One line of `GET /kv/watch`.
struct WatchLine: Sendable {
    struct Content: ResponseObject, Sendable {
        struct Change: ResponseObject, Sendable {
            var op: String = ""
            var reason: String?
            var entry = EntryBody()

            mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
                switch name {
                case "op": op = try json.text()
                case "reason": reason = try json.text()
                default: try entry.read(name, from: &json)
                }
            }
        }

        var type: String = ""
        var id: UInt64?
        var changes: [Change] = []
        var cluster: String?
        var retryMs: UInt64?
        /// An item of the initial state.
        var entry = EntryBody()

        mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
            switch name {
            case "type": type = try json.text()
            case "id": id = try json.number() as UInt64
            case "changes": changes = try json.objects()
            case "cluster": cluster = try json.text()
            case "retry_ms": retryMs = try json.number() as UInt64
            default: try entry.read(name, from: &json)
            }
        }
    }

    /// As received, including the newline.
    let text: ByteBuffer
    let content: Content

    init(_ text: ByteBuffer) throws(VikError) {
        self.text = text
        content = try Content(parsing: text)
        guard !content.type.isEmpty, content.changes.allSatisfy({ !$0.op.isEmpty && $0.entry.key != nil }) else {
            throw .unexpectedResponse()
        }
    }
}
