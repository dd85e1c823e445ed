import NIOCore
import NIOPosix
import VikTestSupport
import VikWire

/// A fake member for one joining node. It gives the node its member id and reports any other id as unknown. It closes
/// each connection after responding, and sends no entries. Runs on its own thread until deinitialized. Thread-safe.
final class PlayedMember: Sendable {
    let port = Ports.take()
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let state: Shared<State>

    fileprivate struct State: Sendable {
        let port: Int
        let nodeName: String
        let address: String
        /// The node's current member id.
        var id: MemberID
        var greeted: Set<MemberID> = []
    }

    /// - Parameters:
    ///   - nodeName: the name of the joining node.
    ///   - address: the address it should listen on.
    init(knowing nodeName: String, at address: String, as id: UInt64) throws {
        state = Shared(State(port: port, nodeName: nodeName, address: address, id: MemberID(rawValue: id)))
        _ = try ServerBootstrap(group: group)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { [state] socket in
                socket.eventLoop.makeCompletedFuture {
                    try socket.pipeline.syncOperations.addHandler(Conversation(state))
                }
            }
            .bind(host: "127.0.0.1", port: port).wait()
    }

    deinit {
        try? group.syncShutdownGracefully()
    }

    /// Simulates removing the node and re-adding it with this member id.
    func readmit(as id: UInt64) {
        state.change { $0.id = MemberID(rawValue: id) }
    }

    /// Whether the node has sent a Hello with this member id.
    func hasMet(_ id: UInt64) -> Bool {
        state.value.greeted.contains(MemberID(rawValue: id))
    }

    private final class Conversation: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        private let state: Shared<State>
        private var received = ByteBuffer()
        private var hasAnswered = false

        init(_ state: Shared<State>) {
            self.state = state
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            received.writeImmutableBuffer(unwrapInboundIn(data))
            guard !hasAnswered, let frame = try? FrameDecoder(mode: .hello).next(from: &received) else { return }
            hasAnswered = true
            var answer = ByteBuffer()
            if frame.type == .joinRequest {
                FrameEncoder.write(JoinReply.member(state.value.id, state.value.configuration), into: &answer)
            } else if let hello = try? Hello(from: frame) {
                state.change { $0.greeted.insert(hello.member) }
                FrameEncoder.write(helloReply: state.value.answer(to: hello), into: &answer)
            }
            context.writeAndFlush(wrapOutboundOut(answer), promise: nil)
            context.close(promise: nil)
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            context.close(promise: nil)
        }
    }
}

extension PlayedMember.State {
    private var own: Member {
        Member(
            id: MemberID(rawValue: 1), store: StoreID(high: 1, low: 1), address: "127.0.0.1:\(port)", nodeName: "played"
        )
    }

    fileprivate var configuration: Configuration {
        Configuration(
            clusterID: ClusterID(high: 7, low: 7),
            members: [own, Member(id: id, store: .zero, role: .learner, address: address, nodeName: nodeName)])
    }

    fileprivate func answer(to hello: Hello) -> Hello {
        let sender = Hello.Sender(
            member: own.id, store: own.store, nodeName: own.nodeName, address: own.address, apiAddress: "127.0.0.1:1")
        var answer = Hello(
            features: HelloFeatures.required.rawValue, channel: hello.channel, from: sender, to: hello.member,
            clusterID: configuration.clusterID, state: .entries)
        answer.isPeerUnknown = hello.member != id
        return answer
    }
}
