import NIOCore
import VikWire

/// The request headers that VikDB uses, parsed in one pass.
package struct RequestFields: Equatable {
    /// In bytes. Nil: the body is chunked, or there is none.
    package private(set) var contentLength: Int?
    let isHTTP10: Bool
    var isChunked = false
    var expectsContinue = false
    /// The `Content-Type` is not JSON. Browsers must declare JSON explicitly, because a page can send a form or an
    /// untyped body cross-origin without a preflight, but not JSON.
    var isNotJSON = false
    /// The body is a multipart form, as `curl -F` sends it.
    var isMultipartForm: Bool = false
    /// The body has a `Content-Encoding`.
    var isEncoded = false
    /// The body is only part of a value (`Content-Range`).
    var isPartial = false
    /// The client requested a protocol upgrade, which is never granted.
    var asksUpgrade = false
    /// Whether the client accepts Server-Sent Events, as browsers do, and the id of the last event it received.
    var acceptsEvents = false
    var lastEventID: String?
    /// Whether the client asks for a web page by name, as a browser does when it navigates.
    var acceptsHTML: Bool = false
    /// Whether it asks for JSON by name.
    var acceptsJSON: Bool = false
    /// Whether one of etcd's clients wants its watch to end if the node has no leader.
    var requiresLeader: Bool = false
    /// From `Vik-Max-Bytes`: a read-only transaction omits the values beyond this.
    var maxReadBytes: Int?
    /// As the client wrote it.
    var host = ""
    /// Empty if it is given twice.
    var authorization: String?
    var source = RequestSource()
    private(set) var preconditions = Preconditions()
    private(set) var idempotency = IdempotencyFields()

    var hasBody: Bool { isChunked || (contentLength ?? 0) > 0 }

    /// - Throws: a 400 if the framing is ambiguous, a 417 for an unknown expectation, a 431 if the header is too large.
    ///   Each of them closes the connection.
    package init(
        _ fields: some Sequence<(name: String, value: String)>, isHTTP10: Bool
    ) throws(HTTPFailure) {
        self.isHTTP10 = isHTTP10
        var bytes = 0
        var hosts = 0
        var unknownExpectation = false
        var hasContentType = false
        for (name, value) in fields {
            let name = name.utf8.span
            let untrimmed = value.utf8.span
            bytes += name.count + untrimmed.count
            let text = untrimmed.extracting(untrimmed.trimmed())
            switch name.count {
            case 4 where name.isEqualIgnoringCase("host"):
                hosts += 1
                host = value
                guard Self.mayBeHost(text) else {
                    throw .badFraming("header \"Host\" is not a name or address with an optional port")
                }
            case 6 where name.isEqualIgnoringCase("expect"):
                expectsContinue = !isHTTP10 && text.isEqualIgnoringCase("100-continue")
                unknownExpectation = !isHTTP10 && !expectsContinue
            case 6 where name.isEqualIgnoringCase("accept"):
                if text.containsIgnoringCase("text/event-stream") { acceptsEvents = true }
                if text.containsIgnoringCase("text/html") { acceptsHTML = true }
                if Self.asksForJSON(text) { acceptsJSON = true }
            case 13 where name.isEqualIgnoringCase("last-event-id"): lastEventID = String(copying: text)
            case 13 where name.isEqualIgnoringCase("authorization"): authorization = authorization == nil ? value : ""
            case 13 where name.isEqualIgnoringCase("vik-max-bytes"): maxReadBytes = Self.length(text)
            case 7 where name.isEqualIgnoringCase("upgrade"):
                asksUpgrade = true
            case 8 where name.isEqualIgnoringCase("if-match"): preconditions.noteMatch(text)
            case 13 where name.isEqualIgnoringCase("if-none-match"): preconditions.noteNoneMatch(text)
            case 13 where name.isEqualIgnoringCase("content-range"): isPartial = true
            case 12 where name.isEqualIgnoringCase("content-type"):
                // `curl -d` labels every body as a form, so this type is treated as absent.
                if Self.isMediaType(text, "application/x-www-form-urlencoded") { continue }
                hasContentType = true
                if Self.isMediaType(text, "application/json") { continue }
                isNotJSON = true
                if Self.isMediaType(text, "multipart/form-data") { isMultipartForm = true }
            case 14 where name.isEqualIgnoringCase("content-length"):
                guard contentLength == nil, let length = Self.length(text) else {
                    throw .badFraming("header \"Content-Length\" is not one number in plain digits")
                }
                contentLength = length
            case 15 where name.isEqualIgnoringCase("idempotency-key"): idempotency.noteKey(text)
            case 17 where name.isEqualIgnoringCase("idempotency-since"): idempotency.noteSince(text)
            case 16 where name.isEqualIgnoringCase("content-encoding"):
                if !text.isEqualIgnoringCase("identity") { isEncoded = true }
            case 17 where name.isEqualIgnoringCase("transfer-encoding"):
                guard !isChunked, !isHTTP10, text.isEqualIgnoringCase("chunked") else {
                    throw .badFraming("header \"Transfer-Encoding\" is not understood, expected chunked")
                }
                isChunked = true
            case 23 where name.isEqualIgnoringCase("grpc-metadata-hasleader"): requiresLeader = text.isEqual(to: "true")
            default:
                source.note(name, text)
            }
        }
        if source.isBrowser, hasBody, !hasContentType { isNotJSON = true }
        guard bytes <= GatewayOptions.maxHeaderBytes else { throw .headersTooLarge }
        guard contentLength == nil || !isChunked else {
            throw .badFraming("both \"Content-Length\" and \"Transfer-Encoding\" are given, expected one")
        }
        guard hosts == 1 || (hosts == 0 && isHTTP10) else {
            throw .badFraming("header \"Host\" is given \(hosts) times, expected once")
        }
        guard !unknownExpectation else {
            throw HTTPFailure(
                .expectationFailed, "header \"Expect\" is unknown, expected 100-continue", closes: true)
        }
    }

    /// The fields of an element of the request that has these.
    func replacingContent(with element: GroupedRequest) -> RequestFields {
        var fields: RequestFields = self
        fields.contentLength = element.body?.readableBytes
        fields.isChunked = false
        fields.preconditions = element.preconditions
        fields.idempotency = element.idempotency
        return fields
    }

    /// Accepts a number only as this node would write it: a proxy may read a leading zero as octal.
    private static func length(_ digits: Span<UInt8>) -> Int? {
        guard !digits.isEmpty, digits.count == 1 || digits[0] != UInt8(ascii: "0") else { return nil }
        var length = 0
        for position in digits.indices {
            let digit = Int(digits[position] &- UInt8(ascii: "0"))
            guard digit < 10, length <= (.max - digit) / 10 else { return nil }
            length = length * 10 + digit
        }
        return length
    }

    /// Whether `text` contains only characters that are valid in a host and port (RFC 3986, 3.2.2 and 3.2.3).
    private static func mayBeHost(_ text: Span<UInt8>) -> Bool {
        for position in text.indices {
            switch text[position] {
            case ...0x20, 0x7F..., UInt8(ascii: "\""), UInt8(ascii: "#"), UInt8(ascii: "/"), UInt8(ascii: "<"),
                UInt8(ascii: ">"), UInt8(ascii: "?"), UInt8(ascii: "@"), UInt8(ascii: "\\"), UInt8(ascii: "^"),
                UInt8(ascii: "`"), UInt8(ascii: "{"), UInt8(ascii: "|"), UInt8(ascii: "}"):
                return false
            default: break
            }
        }
        return true
    }

    /// Whether an `Accept` names JSON, and does not rule it out with a weight of 0.
    private static func asksForJSON(_ list: Span<UInt8>) -> Bool {
        var start: Int = 0
        while start < list.count {
            let end: Int = list.firstOffset(of: UInt8(ascii: ","), from: start) ?? list.count
            let range: Span<UInt8> = list.extracting(start..<end)
            if isMediaType(range, "application/json") { return !isRuledOut(range) }
            start = end + 1
        }
        return false
    }

    private static func isRuledOut(_ range: Span<UInt8>) -> Bool {
        guard range.firstOffset(of: UInt8(ascii: ";")) != nil else { return false }
        return String(copying: range).lowercased().filter { $0 != " " }.split(separator: ";").contains { parameter in
            parameter.hasPrefix("q=") && Double(parameter.dropFirst(2)) == 0
        }
    }

    /// Whether a `Content-Type` is `type`, with any parameters.
    private static func isMediaType(_ value: Span<UInt8>, _ type: StaticString) -> Bool {
        let name = value.extracting(..<(value.firstOffset(of: UInt8(ascii: ";")) ?? value.count))
        return name.extracting(name.trimmed()).isEqualIgnoringCase(type)
    }
}
