import NIOCore
import VikPlatform
import VikWire

/// Asks one member for this node's member id (`proto-spec.md`, Joining).
package typealias JoinClient = PeerQuery<JoinReply>

extension JoinClient {
    package static func ask(
        _ member: PeerAddress, _ request: JoinRequest, on eventLoop: any EventLoop, options: TransportOptions
    ) -> EventLoopFuture<Answer> {
        var bytes = ByteBuffer()
        FrameEncoder.write(request, into: &bytes)
        return ask(
            member, bytes, expecting: .joinReply, decoding: JoinReply.init(from:), on: eventLoop, options: options)
    }
}

/// Sends one frame in place of a Hello, on a separate connection, and waits for one reply.
///
/// Bound to its loop.
package final class PeerQuery<Reply: Sendable>: PeerConnectionOwner {
    package struct Answer: Sendable {
        package let reply: Reply
        /// This machine's address on the connection to the member.
        package let ownHost: String?
    }

    /// Why there was no reply. `cause` is the same text for the same cause.
    package struct Failure: Error, CustomStringConvertible {
        package let cause: String
        package let description: String

        init(_ ending: CloseReason) {
            cause = ending.cause
            description = ending.description
        }
    }

    private let member: PeerAddress
    private let request: ByteBuffer
    private let mode: FrameDecoder.Mode
    private let decode: (Frame) throws(WireError) -> Reply
    private let promise: EventLoopPromise<Answer>
    private var ownHost: String?
    private var answer: Answer?

    private init(
        _ member: PeerAddress, _ request: ByteBuffer, _ mode: FrameDecoder.Mode,
        _ decode: @escaping (Frame) throws(WireError) -> Reply, promise: EventLoopPromise<Answer>
    ) {
        self.mode = mode
        self.decode = decode
        self.member = member
        self.request = request
        self.promise = promise
    }

    /// Succeeds with the reply or fails with a ``Failure``. Takes at most one lookup timeout and two handshake
    /// timeouts, plus one handshake timeout for each additional address of the member.
    static func ask(
        _ member: PeerAddress, _ request: ByteBuffer, expecting mode: FrameDecoder.Mode,
        decoding decode: @escaping (Frame) throws(WireError) -> Reply, on eventLoop: any EventLoop,
        options: TransportOptions
    ) -> EventLoopFuture<Answer> {
        let client = PeerQuery(member, request, mode, decode, promise: eventLoop.makePromise())
        member.dial { client.dialled($0, options) }
        return client.promise.futureResult
    }

    private func dialled(_ result: Result<any Channel, CloseReason>, _ options: TransportOptions) {
        switch result {
        case .failure(let ending): promise.fail(Failure(ending))
        case .success(let socket):
            ownHost = socket.localAddress?.ipAddress
            guard socket.isActive else { return promise.fail(Failure(.closedByPeer)) }
            let connection = PeerConnection(
                to: member.address.host, expecting: mode, options: options, owner: self)
            do {
                try socket.pipeline.syncOperations.addHandler(connection)
            } catch {
                connection.end(CloseReason(cause: errorText(of: error)))
            }
        }
    }

    // MARK: PeerConnectionOwner

    func connectionBegan(_ connection: PeerConnection) {}

    func connectionMayGreet(_ connection: PeerConnection) {
        connection.write(request)
    }

    func connection(_ connection: PeerConnection, received frame: Frame) throws(WireError) {
        answer = Answer(reply: try decode(frame), ownHost: ownHost)
        connection.end(.answered)
    }

    func connectionReadComplete(_ connection: PeerConnection) {}

    func connectionEnded(_ connection: PeerConnection, _ ending: CloseReason) {
        if let answer {
            member.reached(at: connection.remoteAddress)
            promise.succeed(answer)
        } else {
            member.failed(at: connection.remoteAddress)
            promise.fail(Failure(ending == .closedByPeer ? .unanswered : ending))
        }
    }
}
