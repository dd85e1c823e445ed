import NIOCore
import VikService
import VikWire

/// What a ``WriteGroup`` needs of its connection.
protocol GroupConnection: AnyObject {
    var client: AuditRecord.Client? { get }
    var remoteAddress: SocketAddress? { get }
    var hasLeftBeforeStart: Bool { get }
    var isWritable: Bool { get }

    func reserve(_ bytes: Int) -> Bool
    func send(lines: ByteBuffer, isFirst: Bool, isLast: Bool)
    func flush()
}

/// What a ``WriteGroup`` needs of its loop.
protocol GroupHost: RequestHost {
    var eventLoop: any EventLoop { get }

    func addElement(at position: Int, ofSlot slot: Int) -> Int?
    func removeElement(slot: Int)
    func submit(_ step: RequestStep, slot: Int) throws(HTTPFailure)
    func schedule(_ retry: WriteRetries.Retry, slot: Int) -> Bool
    func noteInputClosed(slot: Int)
}

/// The writes of one `POST /kv/multi`. Each is a ``ClientRequest`` with a slot of its own, so it is checked, admitted,
/// retried and audited like a request on a connection of its own. Bound to the connection's loop.
///
/// The connection has one reservation of memory for all of them, and one deadline.
final class WriteGroup {
    private struct Element {
        let request: ClientRequest
        let slot: Int
        let heldBytes: Int
    }

    private static let lineBytes: Int = 128
    private static let noBody = ByteBuffer()

    private unowned let connection: any GroupConnection
    private let loop: any GroupHost
    private let outerFields: RequestFields
    /// By position. Nil once it is answered.
    private var elements: [Element?] = []
    private var waitingCount: Int = 0
    private var heldBytes: Int = 0
    /// Not sent yet.
    private var lines = ByteBuffer()
    private var isSendDue: Bool = false
    private var hasSentHead: Bool = false
    /// From the start until the last line, the outer request has no response of its own.
    private(set) var isRunning: Bool = false

    init(_ fields: RequestFields, on connection: any GroupConnection, _ loop: any GroupHost) {
        self.connection = connection
        self.loop = loop
        outerFields = fields
    }

    // MARK: The connection's events

    func start(_ requests: [GroupedRequest], slot: Int) {
        isRunning = true
        elements = Array(repeating: nil, count: requests.count)
        lines.reserveCapacity(requests.count * Self.lineBytes)
        for (position, request) in requests.enumerated() {
            do throws(HTTPFailure) {
                try begin(request, at: position, outerSlot: slot)
            } catch {
                fail(position, with: error)
            }
        }
        sendLinesSoon()
    }

    /// Stops waiting for the node. The writes that it has may still take effect.
    func end(with failure: HTTPFailure) {
        for position in elements.indices {
            guard let request = elements[position]?.request else { continue }
            var failure: HTTPFailure = failure
            failure.outcome = request.hasActed ? .unknown : .notApplied
            fail(position, with: failure)
        }
        sendLines()
    }

    func noteInputClosed() {
        for case let element? in elements { loop.noteInputClosed(slot: element.slot) }
    }

    /// The connection has closed.
    func abandon(because reason: String) {
        isRunning = false
        for position in elements.indices { remove(position, nil, because: reason) }
    }

    // MARK: The node's replies

    func complete(_ outcome: WriteOutcome, at position: Int) {
        advance(position) { element throws(HTTPFailure) in
            try element.request.step(after: outcome) { loop.schedule($0, slot: element.slot) }
        }
    }

    func complete(catchingUp outcome: ReadOutcome, at position: Int) {
        advance(position) { element throws(HTTPFailure) in
            guard !connection.hasLeftBeforeStart else { throw .givenUp }
            return try element.request.step(afterCatchingUp: outcome)
        }
    }

    private func advance(_ position: Int, _ next: (Element) throws(HTTPFailure) -> RequestStep?) {
        guard let element = elements[position] else { return }
        do throws(HTTPFailure) {
            if let step = try next(element) { try take(step, at: position, slot: element.slot) }
        } catch {
            fail(position, with: error)
        }
        sendLinesSoon()
    }

    // MARK: One write

    private func begin(_ grouped: GroupedRequest, at position: Int, outerSlot: Int) throws(HTTPFailure) {
        if let failure = grouped.failure { throw failure }
        let fields: RequestFields = outerFields.replacingContent(with: grouped)
        let request = try ClientRequest(
            grouped.method, grouped.path, in: .native, fields, from: connection.remoteAddress, loop, isGrouped: true)
        guard request.endpoint.traits.contains(.mayBeGrouped) else { throw .cannotBeGrouped }
        guard let slot = loop.addElement(at: position, ofSlot: outerSlot) else { throw .tooManyBodies }
        let element = Element(request: request, slot: slot, heldBytes: grouped.heldBytes)
        elements[position] = element
        waitingCount += 1
        heldBytes += element.heldBytes
        _ = try request.requestLimits(fields, isReserved: false, isLocal: false)
        try take(try request.serve(grouped.body ?? Self.noBody), at: position, slot: slot)
    }

    private func take(_ step: RequestStep, at position: Int, slot: Int) throws(HTTPFailure) {
        guard case .respond(let response, _) = step else { return try loop.submit(step, slot: slot) }
        answer(position, with: response, because: nil)
    }

    private func fail(_ position: Int, with failure: HTTPFailure) {
        let failure: HTTPFailure = elements[position]?.request.end(with: failure) ?? failure.markedAsNotApplied()
        answer(position, with: .failed(failure), because: failure.message)
    }

    private func answer(_ position: Int, with response: Response, because reason: String?) {
        remove(position, response.status, because: reason)
        lines.writeText(atMost: Self.lineBytes + response.body.readableBytes) { line in
            line.write(#"{"position":"#)
            line.write(decimal: UInt64(position))
            line.write(#","status":"#)
            line.write(decimal: UInt64(response.status.rawValue))
            if response.retriesSoon { line.write(#","retry_after":1"#) }
            line.write(#","body":"#)
            response.body.withUnsafeReadableBytes { line.write(bytes: $0) }
            line.write("}\n")
        }
    }

    private func remove(_ position: Int, _ status: HTTPStatus?, because reason: String?) {
        guard let element = elements[position].take() else { return }
        if let client = connection.client { element.request.audit(by: client, status, because: reason) }
        loop.removeElement(slot: element.slot)
        waitingCount -= 1
        heldBytes -= element.heldBytes
    }

    // MARK: The response

    /// Sends the last line at once, and others after the batch of replies that they belong to.
    func sendLinesSoon() {
        guard waitingCount > 0 else { return sendLines() }
        guard lines.readableBytes > 0, !isSendDue else { return }
        isSendDue = true
        loop.eventLoop.assumeIsolated().execute { [self] in
            isSendDue = false
            // Lines that a client does not read stay here, where the reservation counts them.
            guard isRunning, connection.isWritable else { return }
            sendLines()
            connection.flush()
        }
    }

    private func sendLines() {
        guard isRunning else { return }
        let isFirst: Bool = !hasSentHead
        hasSentHead = true
        isRunning = waitingCount > 0
        _ = connection.reserve(heldBytes)
        connection.send(lines: exchange(&lines, with: ByteBuffer()), isFirst: isFirst, isLast: !isRunning)
    }
}
