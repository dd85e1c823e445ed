import NIOCore
import NIOPosix
import VikWire

/// Listens in a stopped node's place, to learn who takes it for a member. It replies to nobody. Bound to its loop.
package final class HelloCollector: PeerConnectionOwner {
    package struct Diallers: Sendable {
        /// By replication address.
        package var hellos: [String: Hello] = [:]
        /// A host that sent something else, as a member does if only it has the cluster's secret.
        package var unidentifiedHost: String?
    }

    private let eventLoop: any EventLoop
    private var diallers = Diallers()

    private init(on eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
    }

    package static func collect(
        at address: SocketAddress, for time: TimeAmount, on eventLoop: any EventLoop, options: TransportOptions
    )
        -> EventLoopFuture<Diallers>
    {
        let collector = NIOLoopBound(HelloCollector(on: eventLoop), eventLoop: eventLoop)
        let bootstrap = ServerBootstrap(group: eventLoop)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { socket in
                socket.eventLoop.makeCompletedFuture {
                    let connection = PeerConnection(
                        to: nil, expecting: .hello, options: options, owner: collector.value)
                    try socket.pipeline.syncOperations.addHandler(connection)
                }
            }
        return bootstrap.bind(to: address).flatMap { server in
            eventLoop.scheduleTask(in: time) { server.close(promise: nil) }
            return server.closeFuture.map { collector.value.diallers }
        }
    }

    // MARK: PeerConnectionOwner

    func connectionBegan(_ connection: PeerConnection) {}

    func connectionAsksToEncrypt(_ connection: PeerConnection) {
        // Not within the read that has brought the request, whose bytes pass through the pipeline again.
        eventLoop.assumeIsolated().execute { connection.encrypt() }
    }

    func connectionMayGreet(_ connection: PeerConnection) {}

    func connection(_ connection: PeerConnection, received frame: Frame) throws(WireError) {
        if frame.type == .hello, diallers.hellos.count < WireLimits.maxMembers {
            let hello = try Hello(from: frame)
            diallers.hellos[hello.address] = hello
        }
        connection.end(.notNeeded)
    }

    func connectionReadComplete(_ connection: PeerConnection) {}

    func connectionEnded(_ connection: PeerConnection, _ ending: CloseReason) {
        // A health check only connects and closes.
        if ending != .notNeeded, ending != .closedByPeer { diallers.unidentifiedHost = connection.remoteHost }
    }
}
