import NIOCore
import VikPlatform
import VikWire

/// Sends one Hello, to learn from the reply what a member's store holds. Bound to its loop.
package final class HelloProbe: PeerConnectionOwner {
    package enum Outcome: Sendable {
        case reply(Hello)
        /// Nothing listens there, or it does not respond.
        case silent(String)
        /// Something listens there, and has closed the connection.
        case rejected(String)
    }

    private let hello: Hello
    private let promise: EventLoopPromise<Outcome>
    private var reply: Hello?

    private init(_ hello: Hello, promise: EventLoopPromise<Outcome>) {
        self.hello = hello
        self.promise = promise
    }

    package static func send(
        _ hello: Hello, to peer: PeerAddress, on eventLoop: any EventLoop, options: TransportOptions
    )
        -> EventLoopFuture<Outcome>
    {
        let probe = HelloProbe(hello, promise: eventLoop.makePromise())
        peer.dial { result in
            switch result {
            case .failure(let reason): probe.promise.succeed(.silent(reason.description))
            case .success(let socket) where !socket.isActive:
                probe.promise.succeed(.rejected(CloseReason.closedByPeer.description))
            case .success(let socket):
                let connection = PeerConnection(
                    to: peer.address.host, expecting: .helloReply, options: options, owner: probe)
                do {
                    try socket.pipeline.syncOperations.addHandler(connection)
                } catch {
                    connection.end(CloseReason(cause: errorText(of: error)))
                }
            }
        }
        return probe.promise.futureResult
    }

    // MARK: PeerConnectionOwner

    func connectionBegan(_ connection: PeerConnection) {}

    func connectionMayGreet(_ connection: PeerConnection) {
        var bytes = ByteBuffer()
        FrameEncoder.write(hello: hello, into: &bytes)
        connection.write(bytes)
    }

    func connection(_ connection: PeerConnection, received frame: Frame) throws(WireError) {
        reply = try Hello(from: frame)
        connection.end(.notNeeded)
    }

    func connectionReadComplete(_ connection: PeerConnection) {}

    func connectionEnded(_ connection: PeerConnection, _ ending: CloseReason) {
        if let reply { return promise.succeed(.reply(reply)) }
        let cause = (ending == .closedByPeer ? CloseReason.unanswered : ending).description
        promise.succeed(ending.fault == .timeout ? .silent(cause) : .rejected(cause))
    }
}
