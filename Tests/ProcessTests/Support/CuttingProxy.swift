import NIOCore
import NIOPosix
import VikTestSupport

/// A proxy in front of a node's replication port that records snapshot traffic and cuts snapshot connections at given
/// points. Runs on its own thread until deinitialized. Thread-safe.
final class CuttingProxy: Sendable {
    /// The traffic seen on snapshot connections. A plain value.
    struct Traffic: Sendable {
        /// The transfers offered, without consecutive duplicates.
        var transfers: [UInt64] = []
        /// The range of chunks on each connection that carried any.
        var runs: [ClosedRange<UInt64>] = []
        var cuts = 0
    }

    fileprivate struct State: Sendable {
        var traffic = Traffic()
        /// The byte counts after which the next connections are cut. Later connections are left alone.
        var budgets: [Int]
    }

    let port = Ports.take()
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let state: Shared<State>

    /// The address at which the node listens, on the same port as the proxy.
    static let target = "127.0.0.2"

    init(cuttingAfter budgets: [Int]) throws {
        state = Shared(State(budgets: budgets))
        _ = try ServerBootstrap(group: group)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.autoRead, value: false)
            .childChannelInitializer { [state, port] socket in
                socket.eventLoop.makeCompletedFuture {
                    try socket.pipeline.syncOperations.addHandler(DialledRelay(to: port, state))
                }
            }
            .bind(host: "127.0.0.1", port: port).wait()
    }

    deinit {
        try? group.syncShutdownGracefully()
    }

    var traffic: Traffic { state.value.traffic }
}

/// One end of a proxied connection, which copies its input to the other end. Bound to the proxy's loop.
private class Relay: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private(set) var context: ChannelHandlerContext?
    var partner: Relay?

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        partner = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        partner?.write(unwrapInboundIn(data))
    }

    /// Applies backpressure: stops reading from the other end while this one is not writable.
    func channelWritabilityChanged(context: ChannelHandlerContext) {
        partner?.read(context.channel.isWritable)
    }

    func channelInactive(context: ChannelHandlerContext) {
        partner?.close()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        close()
    }

    func write(_ bytes: ByteBuffer) {
        context?.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
    }

    func read(_ isWanted: Bool) {
        try? context?.channel.syncOptions?.setOption(.autoRead, value: isWanted)
    }

    func close() {
        context?.close(promise: nil)
    }
}

/// The accepted end, which connects to the target and makes the cuts.
private final class DialledRelay: Relay {
    private let target: Int
    private let state: Shared<CuttingProxy.State>
    private var frames = FrameWatch()
    /// The bytes left before a snapshot connection is cut; nil means no limit.
    private var budget: Int?
    private var firstChunk: UInt64?

    init(to target: Int, _ state: Shared<CuttingProxy.State>) {
        self.target = target
        self.state = state
    }

    override func handlerAdded(context: ChannelHandlerContext) {
        super.handlerAdded(context: context)
        ClientBootstrap(group: context.eventLoop)
            .connect(host: CuttingProxy.target, port: target)
            .assumeIsolated()
            .whenComplete { self.dialled($0) }
    }

    private func dialled(_ result: Result<any Channel, any Error>) {
        guard let socket = try? result.get() else { return close() }
        let other = Relay()
        guard context != nil, (try? socket.pipeline.syncOperations.addHandler(other)) != nil else {
            return socket.close(promise: nil)
        }
        partner = other
        other.partner = self
        read(true)
    }

    override func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        frames.read(bytes) { note($0) }
        if let budget, bytes.readableBytes >= budget {
            partner?.write(bytes.readSlice(length: budget)!)
            state.change { $0.traffic.cuts += 1 }
            partner?.close()
            return close()
        }
        budget = budget.map { $0 - bytes.readableBytes }
        partner?.write(bytes)
    }

    private func note(_ frame: FrameWatch.Frame) {
        switch frame {
        case .helloForSnapshot:
            state.change { if !$0.budgets.isEmpty { budget = $0.budgets.removeFirst() } }
        case .offer(let transfer):
            state.change { if $0.traffic.transfers.last != transfer { $0.traffic.transfers.append(transfer) } }
        case .chunk(let sequence):
            state.change {
                if let firstChunk {
                    $0.traffic.runs[$0.traffic.runs.count - 1] = firstChunk...sequence
                } else {
                    $0.traffic.runs.append(sequence...sequence)
                }
            }
            firstChunk = firstChunk ?? sequence
        }
    }
}

/// Finds the frames of proto-spec.md in a dialler's byte stream. A plain value.
private struct FrameWatch {
    enum Frame {
        case helloForSnapshot
        case offer(transfer: UInt64)
        case chunk(sequence: UInt64)
    }

    private static let headerBytes = 12
    /// The header and the inspected part of the body.
    private static let headBytes = headerBytes + 24
    private var head = ByteBuffer()
    /// The bytes remaining in the current frame.
    private var rest = 0

    /// Just the header, until that is complete.
    private var frameBytes: Int {
        guard head.readableBytes >= Self.headerBytes else { return Self.headerBytes }
        return Self.headerBytes + Int(head.getInteger(at: 0, as: UInt32.self)!)
    }

    private var missingHeadBytes: Int { min(Self.headBytes, frameBytes) - head.readableBytes }

    /// - Parameter found: called for each frame whose head is completed by `bytes`.
    mutating func read(_ bytes: ByteBuffer, _ found: (Frame) -> Void) {
        var bytes = bytes
        while bytes.readableBytes > 0 {
            let skipped = min(rest, bytes.readableBytes)
            bytes.moveReaderIndex(forwardBy: skipped)
            rest -= skipped
            guard var part = bytes.readSlice(length: min(missingHeadBytes, bytes.readableBytes)) else { return }
            head.writeBuffer(&part)
            guard missingHeadBytes == 0 else { continue }
            rest = frameBytes - head.readableBytes
            let body = Self.headerBytes
            switch head.getInteger(at: 4, as: UInt8.self) {
            case 1 where head.getInteger(at: body + 20, as: UInt8.self) == 2: found(.helloForSnapshot)
            case 32: found(.offer(transfer: head.getInteger(at: body + 8)!))
            case 33: found(.chunk(sequence: head.getInteger(at: body + 16)!))
            default: break
            }
            head.clear()
        }
    }
}
