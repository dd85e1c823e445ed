import NIOCore
import NIOHTTP1
import VikClient
import VikDB
import VikWire

/// One client's connection to the HTTP API, with one request at a time. The last handler of its channel; confined to
/// the clients' event loop.
final class TargetConnection: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    struct Response {
        var status: HTTPResponseStatus
        var location: String?
        var body = ByteBuffer()
    }

    enum Event {
        case response(Response)
        /// The connection is closed. No event follows.
        case closed(cause: String)
    }

    let target: APITarget
    private let authorization: String?
    private let onEvent: (TargetConnection, Event) -> Void
    private var context: ChannelHandlerContext?
    private var response: Response?
    private var willClose = false
    private var failure: String?
    private(set) var lastResponse: NIODeadline = .distantPast

    /// Room for the largest value in Base64.
    private static let maximumBodyBytes = 2 << 20

    init(target: APITarget, authorization: String?, onEvent: @escaping (TargetConnection, Event) -> Void) {
        self.target = target
        self.authorization = authorization
        self.onEvent = onEvent
    }

    /// Whether the connection can be reused for another request.
    var isUsable: Bool { context != nil && !willClose }

    func send(_ method: HTTPMethod, _ path: String, body: ByteBuffer?) {
        guard let context else { return }
        var head = HTTPRequestHead(version: .http1_1, method: method, uri: path)
        head.headers.reserveCapacity(4)
        head.headers.add(name: "Host", value: target.address)
        if let authorization { head.headers.add(name: "Authorization", value: authorization) }
        if let body {
            head.headers.add(name: "Content-Type", value: "application/json")
            head.headers.add(name: "Content-Length", value: String(body.readableBytes))
        }
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if let body { context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: nil) }
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }

    func close() {
        context?.close(promise: nil)
    }

    func timeOut(after wait: TimeAmount) {
        if let context { fail("no response within \(secondsText(wait))", context) }
    }

    // MARK: ChannelInboundHandler

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            response = Response(status: head.status, location: head.headers.first(name: "Location"))
            willClose = !head.isKeepAlive
        case .body(let part):
            guard let count = response?.body.readableBytes, count + part.readableBytes <= Self.maximumBodyBytes else {
                fail("a response exceeds \(Self.maximumBodyBytes) bytes", context)
                return
            }
            response?.body.writeImmutableBuffer(part)
        case .end:
            guard let response else { return }
            self.response = nil
            lastResponse = .now()
            onEvent(self, .response(response))
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail(Self.cause(of: error), context)
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.context = nil
        onEvent(self, .closed(cause: failure ?? "connection closed"))
    }

    private func fail(_ cause: String, _ context: ChannelHandlerContext) {
        failure = failure ?? cause
        context.close(promise: nil)
    }
}
