import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization
import VikClient
import VikTestSupport

/// A fake node that answers probes itself, and all other requests as the test says. Thread-safe.
final class PlayedNode: Sendable {
    enum Reply {
        case ok
        case redirect(APITarget)
        case rejection(_ outcome: String, code: String)
        case text(HTTPResponseStatus, String)
        /// A 200 with this body, after a while.
        case delayed(TimeAmount, String)
        case silence
        case hangUp
    }

    let target: APITarget
    private let listener: any Channel
    private let script: Script

    /// - Parameters:
    ///   - isProxyWithoutNode: whether probes get a 502.
    ///   - endsProbes: whether to close each connection after its probe.
    ///   - reply: gets the request's target, and the number of requests before it.
    init(
        isProxyWithoutNode: Bool = false, endsProbes: Bool = false, _ reply: @escaping @Sendable (String, Int) -> Reply
    ) throws {
        let script = Script(isProxyWithoutNode: isProxyWithoutNode, endsProbes: endsProbes, reply: reply)
        listener = try ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.configureHTTPServerPipeline(withPipeliningAssistance: false)
                    try channel.pipeline.syncOperations.addHandler(PlayedConnection(script))
                }
            }
            .bind(host: "127.0.0.1", port: 0).wait()
        self.script = script
        target = try APITarget(url: "http://127.0.0.1:\(listener.localAddress!.port!)")
    }

    deinit {
        listener.close(promise: nil)
    }

    var url: String { target.description }
    var openConnections: Int { script.connections.withLock { $0 } }
    /// Requests that got silence, and whose connections are still open.
    var unansweredRequests: Int { script.unanswered.withLock { $0 } }
    /// The targets of all requests except probes.
    var targets: [String] { script.heads.withLock { $0.map(\.uri) } }

    /// One header of those requests.
    func values(of name: String) -> [String?] { script.heads.withLock { $0.map { $0.headers.first(name: name) } } }
}

private final class Script: Sendable {
    let isProxyWithoutNode: Bool
    let endsProbes: Bool
    let reply: @Sendable (String, Int) -> PlayedNode.Reply
    let heads = Mutex<[HTTPRequestHead]>([])
    let connections = Mutex(0)
    let unanswered = Mutex(0)

    init(isProxyWithoutNode: Bool, endsProbes: Bool, reply: @escaping @Sendable (String, Int) -> PlayedNode.Reply) {
        self.isProxyWithoutNode = isProxyWithoutNode
        self.endsProbes = endsProbes
        self.reply = reply
    }
}

private final class PlayedConnection: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private let script: Script
    private var head: HTTPRequestHead?

    init(_ script: Script) {
        self.script = script
    }

    func handlerAdded(context: ChannelHandlerContext) { script.connections.withLock { $0 += 1 } }
    func handlerRemoved(context: ChannelHandlerContext) { script.connections.withLock { $0 -= 1 } }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): self.head = head
        case .body: break
        case .end: if let head { answer(head, context) }
        }
    }

    private func answer(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) {
        guard head.uri != "/livez" else {
            let connection = script.endsProbes ? "close" : "keep-alive"
            if script.isProxyWithoutNode {
                write(.badGateway, "", ["Connection": connection], to: context)
            } else {
                write(.ok, "", ["Connection": connection, "Vik-Level": "13"], to: context)
            }
            if script.endsProbes { context.close(promise: nil) }
            return
        }
        let number = script.heads.withLock { heads in
            heads.append(head)
            return heads.count - 1
        }
        switch script.reply(head.uri, number) {
        case .ok: write(.ok, #"{"value":"","version":7}"#, to: context)
        case .redirect(let leader): write(.temporaryRedirect, "", ["Location": "\(leader)\(head.uri)"], to: context)
        case .rejection(let outcome, let code):
            let fields: HTTPHeaders = code == "no_leader" ? ["Retry-After": "1"] : [:]
            write(.serviceUnavailable, #"{"error":"","code":"\#(code)","outcome":"\#(outcome)"}"#, fields, to: context)
        case .text(let status, let text): write(status, text, to: context)
        case .delayed(let delay, let text):
            context.eventLoop.assumeIsolated().scheduleTask(in: delay) { self.write(.ok, text, to: context) }
        case .silence:
            script.unanswered.withLock { $0 += 1 }
            context.channel.closeFuture.whenComplete { [script] _ in script.unanswered.withLock { $0 -= 1 } }
        case .hangUp: context.close(promise: nil)
        }
    }

    private func write(
        _ status: HTTPResponseStatus, _ text: String, _ fields: HTTPHeaders = [:], to context: ChannelHandlerContext
    ) {
        var fields = fields
        fields.add(name: "Content-Length", value: "\(text.utf8.count)")
        context.write(
            wrapOutboundOut(.head(HTTPResponseHead(version: .http1_1, status: status, headers: fields))), promise: nil)
        context.write(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(string: text)))), promise: nil)
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }
}

extension VikClient {
    /// A client that abandons no attempt during a stall of the machine, so that a test can count its requests.
    static func patient(_ endpoints: [String], configuration: Configuration = Configuration()) -> VikClient {
        var client = VikClient(endpoints, timeout: .seconds(hangTimeout), configuration: configuration)
        client.attemptTimeouts.maxAttempt = .seconds(hangTimeout)
        return client
    }
}
