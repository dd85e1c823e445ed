import VikPlatform
import VikService
import VikWire

extension Response {
    static func versions(_ page: VersionPage, of request: HistoryRequest, index: LogIndex) -> Response {
        let hasValues = !request.query.isKeysOnly
        return .success(capacity: estimatedBytes(of: page)) { json in
            json.objects("items", page.items) { json, item in
                json.field("key", base64: item.key.span)
                json.writeFields(of: item.change, withValue: hasValues)
                guard let before = item.before else { return }
                json.object("before") { $0.writeFields(of: before, withValue: hasValues) }
            }
            json.field("index", index)
            if let since = page.since { json.field("since", since) }
            json.writeFields(of: page.extent)
            guard let next = page.next else { return }
            json.field("more", true)
            json.field("next_path") { path in
                request.writeNextPath(next, since: page.since, oldest: page.extent.oldest, at: index, into: &path)
            }
        }
    }

    private static func estimatedBytes(of page: VersionPage) -> Int {
        let bytesOutsideItems = 512
        let bytesOfFieldsPerItem = 256
        return page.items.reduce(bytesOutsideItems) { sum, item in
            let valueBytes: Int = item.change.value?.count ?? 0
            let earlierValueBytes: Int = item.before?.value?.count ?? 0
            return sum + bytesOfFieldsPerItem + Base64.encodedCount(item.key.count + valueBytes + earlierValueBytes)
        }
    }
}

extension JSONWriter {
    /// Writes the `history` field of a status, if the node keeps history.
    mutating func writeHistory(of status: NodeStatus) {
        guard let extent = status.history else { return }
        object("history") { json in
            json.writeFields(of: extent)
            json.field("max_size", status.maxHistoryBytes)
        }
    }

    fileprivate mutating func writeFields(of version: KeyVersion, withValue: Bool) {
        field("op", version.value == nil ? "delete" : "put")
        if withValue, let value = version.value { field("value", base64: value.span) }
        field("version", version.version)
        if let touched = version.touched { field("touched", touched) }
        switch version.expiration {
        case .at: field("expires", true)
        case let expiration?: writeExpiration(expiration)
        case nil: break
        }
        if let time = version.time { field("time", WallClock.text(of: time)) }
        if let author = version.author { field("token", token: author, named: version.authorName) }
    }
}
