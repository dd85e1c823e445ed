import NIOCore
import VikWire

extension Response {
    static func versions(_ page: VersionPage, of request: HistoryRequest, index: LogIndex, level: Level) -> Response {
        let bytes = page.items.reduce(512) {
            $0 + 256
                + Base64.encodedCount($1.key.count + ($1.change.value?.count ?? 0) + ($1.before?.value?.count ?? 0))
        }
        var response = Response(.ok, bodyCapacity: bytes)
        response.write(#"{"success":true,"items":["#)
        for (position, item) in page.items.enumerated() {
            response.write(position == 0 ? #"{"key":""# : #",{"key":""#)
            Base64.encode(item.key.span, into: &response.body)
            response.write(#"","#)
            response.write(item.change, withValue: !request.query.isKeysOnly)
            if let before = item.before {
                response.write(#","before":{"#)
                response.write(before, withValue: !request.query.isKeysOnly)
                response.write("}")
            }
            response.write("}")
        }
        response.write(#"],"index":"#)
        response.write(index)
        if let since = page.since {
            response.write(#","since":"#)
            response.write(since)
        }
        response.write(",")
        response.write(page.extent)
        if let next = page.next {
            response.write(#","more":true,"next_path":""#)
            let oldest = level >= .labelRuns ? page.extent.oldest : nil
            request.writeNextPath(next, since: page.since, oldest: oldest, at: index, into: &response.body)
            response.write("\"")
        }
        response.write("}")
        return response
    }

    /// The `history` field of a status, with a leading comma.
    mutating func writeHistory(of status: NodeStatus) {
        guard let extent = status.history else { return }
        write(#","history":{"#)
        write(extent)
        write(#","max_size":"#)
        write(status.maxHistoryBytes)
        write("}")
    }

    private mutating func write(_ version: KeyVersion, withValue: Bool) {
        write(version.value == nil ? #""op":"delete""# : #""op":"put""#)
        if withValue, let value = version.value {
            write(#","value":""#)
            Base64.encode(value.span, into: &body)
            write("\"")
        }
        write(#","version":"#)
        write(version.version)
        if case .at = version.expiration {
            write(#","expires":true"#)
        } else {
            body.writeExpiration(version.expiration)
        }
        if let time = version.time {
            write(#","time":"#)
            writeQuoted(WallClock.text(of: time))
        }
        guard let author = version.author else { return }
        write(#","token":"#)
        // No token's name has parentheses.
        writeQuoted(author == Token.rootID ? "(root)" : version.authorName ?? "(deleted)")
    }
}
