import NIOCore
import NIOHTTP1
import VikWire

/// Decodes a client's bytes into request parts with NIO's parser. Bound to its event loop.
///
/// It parses a piece at a time, and nothing while a request waits (``pause()``). Parsing all that a client has sent
/// ahead would hold up other clients, and the parts would take far more memory than the bytes.
///
/// NIO's parser stops after a request that asks for an upgrade, because the client would speak another protocol if the
/// upgrade were granted. VikDB grants none, so what follows is HTTP (RFC 9110, 7.8), and a new parser takes over.
package final class RequestDecoder: ChannelInboundHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = HTTPServerRequestPart

    /// Bytes parsed at a time, unless more body bytes are expected.
    private static let pieceBytes = 4 << 10

    private var context: ChannelHandlerContext?
    private var parser = makeParser()
    /// Unparsed input, preceded by the start of an incomplete field.
    private var rest = ByteBuffer()
    /// The length of that incomplete field, which the parser has already seen.
    private var seenBytes = 0
    /// The remaining bytes of the incoming body; 0 or less if its length is unknown.
    var dueBodyBytes = 0
    /// The parser has stopped at the end of a request, and the next one has yet to take over.
    private(set) var isRestartDue = false
    private var isPaused = false
    private var isDecoding = false
    /// Nothing that follows is parsed.
    private var isOver = false
    /// The client has closed its side, which the next handler learns after the last part.
    private var isEndDue = false

    package init() {}

    private static func makeParser() -> HTTPRequestDecoder {
        var limits = NIOHTTPDecoderLimitConfiguration()
        limits.maxHeaderFieldSize = GatewayOptions.maxTargetBytes
        limits.maxHeaderListSize = GatewayOptions.maxTargetBytes + GatewayOptions.maxHeaderBytes
        limits.maxHeaderFieldCount = GatewayOptions.maxHeaderFields
        return HTTPRequestDecoder(
            leftOverBytesStrategy: .dropBytes, informationalResponseStrategy: .drop, limitConfiguration: limits)
    }

    // MARK: Called by the next handler

    /// To be called when a part has to wait: no piece is parsed before ``resume()``.
    package func pause() {
        isPaused = true
    }

    package func resume() {
        guard isPaused || isOver else { return }
        isPaused = false
        decode()
    }

    /// Schedules a new parser. Call it while handling the end of a request that stops the current one.
    func restart() {
        isRestartDue = true
    }

    /// Drops all further input. Takes effect at ``resume()``, or with the next bytes.
    func ignoreRest() {
        isOver = true
    }

    // MARK: ChannelInboundHandler

    package func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        parser.decoderAdded(context: context)
    }

    package func handlerRemoved(context: ChannelHandlerContext) {
        parser.decoderRemoved(context: context)
        self.context = nil
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isOver else { return }
        var bytes = unwrapInboundIn(data)
        guard rest.readableBytes + bytes.readableBytes <= GatewayOptions.maxUnparsedBytes else {
            isOver = true
            return context.fireErrorCaught(ByteToMessageDecoderError.PayloadTooLargeError())
        }
        if rest.readableBytes == 0 { rest = bytes } else { rest.writeBuffer(&bytes) }
        decode()
    }

    package func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event as? ChannelEvent == .inputClosed else { return context.fireUserInboundEventTriggered(event) }
        isEndDue = true
        decode()
    }

    package func channelInactive(context: ChannelHandlerContext) {
        isOver = true
        isEndDue = false
        decode()
        context.fireChannelInactive()
    }

    // MARK: Parsing

    private func decode() {
        // Handling a part may re-enter this method.
        guard let context, !isDecoding else { return }
        isDecoding = true
        defer { isDecoding = false }
        do {
            while !isPaused, !isOver, rest.readableBytes > seenBytes { try decodePiece(context) }
            if isEndDue, !isPaused, !isOver {
                isOver = true
                var nothing = ByteBuffer()
                _ = try parser.decodeLast(context: context, buffer: &nothing, seenEOF: true)
            }
        } catch {
            isOver = true
            context.fireErrorCaught(error)
        }
        if isOver || rest.readableBytes == 0 {
            // Returns the storage to the channel, which reuses it.
            rest = ByteBuffer()
        } else if rest.readableBytes <= rest.storageCapacity / 2 {
            // An unfinished head takes no more memory than it needs.
            rest = context.channel.allocator.buffer(buffer: rest)
        }
        if isEndDue, isOver {
            isEndDue = false
            context.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        }
    }

    private func decodePiece(_ context: ChannelHandlerContext) throws {
        let count = seenBytes + min(rest.readableBytes - seenBytes, max(Self.pieceBytes, dueBodyBytes))
        var piece = rest
        piece.moveWriterIndex(to: piece.readerIndex + count)
        _ = try parser.decode(context: context, buffer: &piece)
        rest.moveReaderIndex(forwardBy: count - piece.readableBytes)
        seenBytes = piece.readableBytes
        guard isRestartDue else { return }
        isRestartDue = false
        parser.decoderRemoved(context: context)
        parser = Self.makeParser()
        parser.decoderAdded(context: context)
        seenBytes = 0
    }
}

/// What NIO's parser does after a request, judged by its `Upgrade` and `Connection` fields.
enum UpgradeEffect: Equatable {
    /// It continues.
    case none
    /// It stops.
    case stopsParser
    /// The spelling is ambiguous, so it may or may not stop. No input after this request can be trusted.
    case unclear

    init(_ headers: HTTPHeaders) {
        guard headers.contains(name: "Upgrade") else {
            self = .none
            return
        }
        var isNamed = false
        var isUnclear = false
        for (name, value) in headers {
            let value = value.utf8.span
            if name.utf8.span.isEqualIgnoringCase("upgrade") {
                if value.trimmed().isEmpty { isUnclear = true }
            } else if name.utf8.span.isEqualIgnoringCase("connection")
                // The parser treats it the same.
                || name.utf8.span.isEqualIgnoringCase("proxy-connection")
            {
                var start = 0
                while start <= value.count {
                    let end = value.firstOffset(of: UInt8(ascii: ","), from: start) ?? value.count
                    let option = value.extracting(start..<end)
                    let trimmed = option.extracting(option.trimmed())
                    // The parser does not accept a tab there.
                    if trimmed.isEqualIgnoringCase("upgrade"), option.firstOffset(of: UInt8(ascii: "\t")) == nil {
                        isNamed = true
                    } else if trimmed.containsIgnoringCase("upgrade") {
                        isUnclear = true
                    }
                    start = end + 1
                }
            }
        }
        self = isUnclear ? .unclear : isNamed ? .stopsParser : .none
    }
}

extension HTTPParserError {
    /// The parser pauses for nothing else here, since a request for an upgrade is no error.
    var isHTTP2Preface: Bool { self == .paused }
}

extension HTTPFailure {
    /// The error response for a parse error.
    static func unparsable(_ error: HTTPParserError) -> HTTPFailure {
        if error == .headerOverflow { return .headersTooLarge }
        let sentence =
            switch error {
            case .invalidVersion: "the version is unknown, expected HTTP/1.0 or HTTP/1.1"
            case .invalidMethod: "the method is unknown, expected GET, HEAD, PUT, POST or DELETE"
            case .invalidURL: "the target is not a URL, expected percent-encoded ASCII"
            case .invalidHeaderToken, .lfExpected: "a header field is malformed, expected \"Name: value\""
            case .unexpectedContentLength, .invalidContentLength:
                "header \"Content-Length\" is not a single number, or conflicts with another header"
            case .invalidChunkSize: "a chunk of the body has no valid size"
            case .invalidEOFState: "the request ends early"
            case .unknown:
                "the framing is malformed, expected lines that end with CR LF, and the body's length either as "
                    + "\"Content-Length\" or as \"Transfer-Encoding: chunked\""
            default: "the request is not HTTP/1.1"
            }
        return .badFraming(sentence)
    }
}

extension RequestMethod {
    init(_ method: HTTPMethod) {
        switch method {
        case .GET: self = .get
        case .HEAD: self = .head
        case .PUT: self = .put
        case .POST: self = .post
        case .DELETE: self = .delete
        default: self = .other
        }
    }
}
