import VikWire

extension Response {
    static func page(_ page: RangePage, of request: RangeRequest, index: LogIndex) -> Response {
        .success(capacity: estimatedBytes(of: page, request)) { json in
            if request.content == .count {
                json.writeCount(of: page, withSize: request.measuresSize)
            } else {
                json.writeItems(of: page, withValues: request.content == .keysAndValues)
                if request.folder != nil {
                    json.array("prefixes", page.prefixes) { json, prefix in json.element(base64: prefix.span) }
                }
            }
            json.field("index", index)
            if let next = page.next { json.writeNext(next, of: request) }
        }
    }

    private static func estimatedBytes(of page: RangePage, _ request: RangeRequest) -> Int {
        let bytesOutsideItems = 64
        let bytesOfFieldsPerItem = 88
        let bytesOfPathParameters = 160
        var bytes = bytesOutsideItems
        for item in page.items {
            bytes += bytesOfFieldsPerItem + Base64.encodedCount(item.key.count) + Base64.encodedCount(item.value.count)
        }
        guard let next = page.next else { return bytes }
        // The next key appears twice: in `next` and in `next_path`.
        return bytes + 2 * Base64.encodedCount(next.count + request.end.count) + bytesOfPathParameters
    }

    /// - Parameter next: where the rest of the range begins; nil if all of it is deleted.
    static func rangeDeleted(count: Int, next: [UInt8]?, of request: RangeRequest, version: LogIndex) -> Response {
        .success(capacity: 512) { json in
            json.field("deleted", count)
            json.field("version", version)
            if let next { json.writeNext(next, of: request) }
        }
    }
}

extension JSONWriter {
    fileprivate mutating func writeCount(of page: RangePage, withSize: Bool) {
        field("count", page.count)
        guard withSize else { return }
        field("size", page.size)
        field("key_size", page.keySize)
    }

    fileprivate mutating func writeItems(of page: RangePage, withValues: Bool) {
        objects("items", page.items) { json, item in
            json.field("key", base64: item.key.span)
            if withValues { json.field("value", base64: item.value.span) }
            json.field("version", item.version)
            json.writeMetadata(item.metadata)
        }
    }

    fileprivate mutating func writeNext(_ next: [UInt8], of request: RangeRequest) {
        field("more", true)
        field("next", base64: next.span)
        field("next_path") { path in request.writeNextPath(next, into: &path) }
    }
}
