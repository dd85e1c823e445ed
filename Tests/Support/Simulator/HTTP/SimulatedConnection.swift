import NIOCore
import NIOEmbedded
import VikGateway
import VikTestSupport
import VikWire

/// A TCP connection between a simulated client and a gateway. It stands in for the socket at the head of an embedded
/// channel: the kernel takes only so many bytes, and they arrive in pieces of any size. Bound to its simulation.
final class SimulatedConnection: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    /// What may go wrong with one request.
    struct Trouble {
        /// The connection breaks after this many bytes of the request, or of the response.
        var breaksInRequest: Int?
        var breaksInResponse: Int?
        /// The client stops reading after this many bytes of the response, for this many microseconds.
        var stall: (after: Int, time: UInt64)?
    }

    private static let highWaterMark = 64 << 10

    private unowned let simulation: Simulation
    /// Both are nil once the gateway's side is closed.
    private var gateway: SimulatedGateway?
    private var channel: EmbeddedChannel?
    private let kernelBytes: Int
    private var unsent = CircularBuffer<(bytes: ByteBuffer, promise: EventLoopPromise<Void>?)>()
    private var unsentBytes = 0
    private var kernel = ByteBuffer()
    private var isOutputClosed = false
    private var isReadDue = false

    private var trouble = Trouble()
    private var isStream = false
    private var isSending = false
    private var receivedBytes = 0
    /// Gets the response's bytes, then nil if the connection ends. Nil between requests.
    private var receive: ((ByteBuffer?) -> Void)?

    init(to gateway: SimulatedGateway, from source: Int) {
        simulation = gateway.simulation
        self.gateway = gateway
        kernelBytes = [2 << 10, 16 << 10, 256 << 10].randomElement(using: &simulation.random)!
        let channel = EmbeddedChannel(loop: gateway.eventLoop)
        self.channel = channel
        gateway.add(self)
        simulation.at(gateway.process, after: 0) { [self] in
            self.gateway?.handle {
                let address = try! SocketAddress(ipAddress: "10.0.0.\(source % 8 + 1)", port: 40_000)
                channel.remoteAddress = address
                try! channel.pipeline.syncOperations.addHandler(self)
                try! gateway.loop.accept(channel)
                channel.connect(to: address, promise: nil)
            }
        }
    }

    private var isOpen: Bool { gateway != nil && !isOutputClosed }
    /// A response may arrive before the whole request is sent.
    var isReusable: Bool { isOpen && !isSending }

    // MARK: The client's side

    func send(_ request: ByteBuffer, isStream: Bool, _ trouble: Trouble, receive: @escaping (ByteBuffer?) -> Void) {
        self.trouble = trouble
        self.isStream = isStream
        self.receive = receive
        receivedBytes = 0
        isSending = true
        var request = request
        if let count = trouble.breaksInRequest { request.moveWriterIndex(to: min(count, request.writerIndex)) }
        sendPiece(of: request)
    }

    private func sendPiece(of request: ByteBuffer) {
        atGateway { [self] channel in
            var rest = request
            let count =
                simulation.chance(70)
                ? rest.readableBytes : .random(in: 0...rest.readableBytes, using: &simulation.random)
            if count > 0 { channel.pipeline.fireChannelRead(rest.readSlice(length: count)!) }
            channel.pipeline.fireChannelReadComplete()
            if rest.readableBytes > 0 { return sendPiece(of: rest) }
            if trouble.breaksInRequest != nil { breakOff() } else { isSending = false }
        }
    }

    /// The response is complete, and the connection may be used again.
    func finish() { receive = nil }

    /// Closes the connection without a further callback.
    func close() {
        receive = nil
        atGateway { $0.close(promise: nil) }
    }

    private func breakOff() {
        simulation.coverage[.httpBreaks] += 1
        let receive = receive
        close()
        simulation.schedule(after: 0) { receive?(nil) }
    }

    private func atGateway(_ event: @escaping (EmbeddedChannel) -> Void) {
        guard let gateway else { return }
        simulation.at(gateway.process, after: simulation.draw(20...200)) { [self] in
            guard let channel else { return }
            // A pause may reorder events, and nothing arrives before the connection is accepted.
            if channel.isActive { gateway.handle { event(channel) } } else { atGateway(event) }
        }
    }

    private func scheduleRead(after delay: UInt64? = nil) {
        guard !isReadDue, kernel.readableBytes > 0 || !isOpen else { return }
        isReadDue = true
        simulation.schedule(after: delay ?? simulation.draw(20...200)) { [self] in
            isReadDue = false
            read()
        }
    }

    private func read() {
        guard let receive else { return }
        if let (after, time) = trouble.stall, receivedBytes >= after {
            trouble.stall = nil
            simulation.coverage[.httpStalls] += 1
            return scheduleRead(after: time)
        }
        guard kernel.readableBytes > 0 else {
            guard !isOpen else { return }
            close()
            return receive(nil)
        }
        let count = min(kernel.readableBytes, (trouble.breaksInResponse ?? .max) - receivedBytes)
        let bytes = kernel.readSlice(length: count)!
        if kernel.readableBytes == 0 { kernel = ByteBuffer() }
        receivedBytes += count
        let breaks = receivedBytes == trouble.breaksInResponse
        // An empty write, by which the gateway awaits a flush, may be all that is left.
        if !unsent.isEmpty { atGateway { [self] _ in fillKernel() } }
        receive(bytes)
        if breaks { breakOff() } else { scheduleRead() }
    }

    // MARK: The gateway's side

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard isOpen else { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        let bytes = unwrapOutboundIn(data)
        gateway?.noteWrite(of: bytes.readableBytes, isStream: isStream)
        unsent.append((bytes, promise))
        unsentBytes += bytes.readableBytes
        if unsentBytes > Self.highWaterMark { setWritable(false) }
    }

    func flush(context: ChannelHandlerContext) { fillKernel() }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        guard mode == .all else {
            isOutputClosed = true
            promise?.succeed()
            return scheduleRead()
        }
        if isStream { gateway?.unsentStreamBytes -= unsentBytes }
        gateway?.remove(self)
        let abandoned = unsent
        gateway = nil
        channel = nil
        unsent = []
        unsentBytes = 0
        context.close(promise: promise)
        for write in abandoned { write.promise?.fail(ChannelError.ioOnClosedChannel) }
        scheduleRead()
    }

    /// The gateway's process has ended.
    func reset() {
        channel?.close(promise: nil)
        gateway = nil
        channel = nil
        kernel = ByteBuffer()
        scheduleRead()
    }

    private func fillKernel() {
        while var first = unsent.first, kernel.readableBytes < kernelBytes {
            let count = min(first.bytes.readableBytes, kernelBytes - kernel.readableBytes)
            kernel.writeImmutableBuffer(first.bytes.readSlice(length: count)!)
            unsentBytes -= count
            if isStream { gateway?.unsentStreamBytes -= count }
            unsent[unsent.startIndex] = first
            if first.bytes.readableBytes == 0 { unsent.removeFirst().promise?.succeed() }
        }
        if unsentBytes < Self.highWaterMark / 2 { setWritable(true) }
        scheduleRead()
    }

    private func setWritable(_ isWritable: Bool) {
        guard let channel, channel.isWritable != isWritable else { return }
        channel.isWritable = isWritable
        channel.pipeline.fireChannelWritabilityChanged()
    }
}

/// Parses one HTTP response as its bytes arrive. A plain value.
struct ResponseParser {
    private var rest = ByteBuffer()
    /// The bytes left of the body, or of the current chunk with its line end.
    private var left = 0
    private var isChunked = false
    /// Nil until the head is complete.
    private(set) var response: SimulatedResponse?
    private(set) var isComplete = false

    /// - Returns: the new bytes of the body.
    mutating func parse(_ bytes: ByteBuffer) -> [UInt8] {
        rest.discardReadBytes()
        rest.writeImmutableBuffer(bytes)
        if response == nil {
            guard let head = readLine(endingWith: "\r\n\r\n") else { return [] }
            let parsed = SimulatedResponse(head: head)
            response = parsed
            isChunked = parsed.header("Transfer-Encoding") != nil
            left = parsed.header("Content-Length").flatMap { Int($0) } ?? 0
        }
        var body: [UInt8] = []
        while !isComplete {
            let count = min(left, rest.readableBytes)
            body += rest.readSlice(length: count)!.readableBytesView.prefix(isChunked ? max(0, left - 2) : count)
            left -= count
            guard left == 0 else { break }
            guard isChunked else {
                isComplete = true
                break
            }
            guard let size = readLine(endingWith: "\r\n").flatMap({ Int($0, radix: 16) }) else { break }
            left = size + 2
            isComplete = size == 0
        }
        return body
    }

    private mutating func readLine(endingWith end: String) -> String? {
        guard let found = rest.readableBytesView.firstRange(of: end.utf8) else { return nil }
        defer { rest.moveReaderIndex(to: found.upperBound) }
        return rest.readString(length: found.lowerBound - rest.readerIndex)
    }
}

/// A response, with just enough parsing for the checks. A plain value.
struct SimulatedResponse {
    let head: String
    var body = ""
    var bytes: [UInt8] = []

    var status: Int { Int(head.dropFirst(9).prefix(3)) ?? 0 }

    func header(_ name: String) -> String? { head.text(after: "\r\n\(name): ", upTo: "\r") }
    var leaseID: LeaseID? { body.number("id").map(LeaseID.init(rawValue:)) }
    func index(_ field: String) -> LogIndex? { body.index(field) }
    func number(_ field: String) -> UInt64? { body.number(field) }
    func string(_ field: String) -> String? { body.string(field) }
}

extension String {
    /// The first JSON field with this name.
    func index(_ field: String) -> LogIndex? { number(field).map(LogIndex.init(rawValue:)) }
    func number(_ field: String) -> UInt64? { text(after: "\"\(field)\":", upTo: ",}").flatMap { UInt64($0) } }
    func string(_ field: String) -> String? { text(after: "\"\(field)\":\"", upTo: "\"") }

    /// The text between the first `start` and the next of the characters in `ends`, or the end.
    func text(after start: String, upTo ends: String) -> String? {
        let bytes = Array(utf8)
        let start = Array(start.utf8)
        let found = bytes.indices.first { bytes[$0] == start[0] && bytes[$0...].starts(with: start) }
        return found.map {
            String(decoding: bytes[($0 + start.count)...].prefix { !ends.utf8.contains($0) }, as: UTF8.self)
        }
    }
}
