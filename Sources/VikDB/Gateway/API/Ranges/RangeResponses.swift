import NIOCore
import VikWire

extension Response {
    static func page(_ page: RangePage, of request: RangeRequest, index: LogIndex) -> Response {
        let bytes = page.items.reduce(0) {
            $0 + 88 + Base64.encodedCount($1.key.count) + Base64.encodedCount($1.value.count)
        }
        let pathBytes = page.next.map { 2 * Base64.encodedCount($0.count + request.end.count) + 160 } ?? 0
        var response = Response(.ok, bodyCapacity: 64 + bytes + pathBytes)
        if request.content == .count {
            response.write(#"{"success":true,"count":"#)
            response.write(UInt64(page.count))
            if request.measuresSize {
                response.write(#","size":"#)
                response.write(UInt64(page.size))
                response.write(#","key_size":"#)
                response.write(UInt64(page.keySize))
            }
        } else {
            response.write(#"{"success":true,"items":["#)
            var separator: StaticString = #"{"key":""#
            for item in page.items {
                response.write(separator)
                Base64.encode(item.key.span, into: &response.body)
                if request.content == .keysAndValues {
                    response.write(#"","value":""#)
                    Base64.encode(item.value.span, into: &response.body)
                }
                response.write(#"","version":"#)
                response.write(item.version)
                response.body.writeMetadata(item.metadata)
                response.write("}")
                separator = #",{"key":""#
            }
            response.write("]")
            if request.folder != nil { response.write(prefixes: page.prefixes) }
        }
        response.write(#","index":"#)
        response.write(index)
        if let next = page.next { response.writeNext(next, of: request) }
        response.write("}")
        return response
    }

    /// - Parameters:
    ///   - next: where the rest begins; nil if there is none.
    static func rangeDeleted(count: Int, next: [UInt8]?, of request: RangeRequest, version: LogIndex) -> Response {
        var response = Response(.ok, bodyCapacity: 512)
        response.write(#"{"success":true,"deleted":"#)
        response.write(UInt64(count))
        response.write(#","version":"#)
        response.write(version)
        if let next { response.writeNext(next, of: request) }
        response.write("}")
        return response
    }

    private mutating func write(prefixes: [[UInt8]]) {
        write(#","prefixes":["#)
        for (position, prefix) in prefixes.enumerated() {
            write(position == 0 ? "\"" : ",\"")
            Base64.encode(prefix.span, into: &body)
            write("\"")
        }
        write("]")
    }

    private mutating func writeNext(_ next: [UInt8], of request: RangeRequest) {
        write(#","more":true,"next":""#)
        Base64.encode(next.span, into: &body)
        write(#"","next_path":""#)
        request.writeNextPath(next, into: &body)
        write(#"""#)
    }
}
