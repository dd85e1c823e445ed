import Logging
import NIOCore
import NIOPosix
import VikNetwork
import VikWire

/// The address at which one peer is dialled. Each attempt resolves the name again, because the peer may have moved. If
/// that fails or times out, the attempt uses the last known addresses.
///
/// Shared by the links to the peer, and bound to their loop.
package final class PeerAddress {
    package let address: HostPort
    private let resolver: NameResolver
    private let eventLoop: any EventLoop
    private let options: TransportOptions
    private let limit: TimeAmount
    private let logger: Logger
    private let isLiteral: Bool
    /// In dialling order.
    private var known: [SocketAddress] = []
    private var waiting: [(Result<[SocketAddress], CloseReason>) -> Void] = []
    private var lookUp = LookUp.none
    /// Why the last lookup failed, as logged.
    private var trouble: String?
    private var isStopped = false

    private enum LookUp {
        case none
        /// Callers wait until the timer fires.
        case begun(Scheduled<Void>)
        /// Nobody waits any more, but the lookup still runs: another one would only hang too.
        case overdue
    }

    /// - Parameter limit: the lookup timeout; nil uses the one in `options`.
    package init(
        _ address: HostPort, resolver: NameResolver, eventLoop: any EventLoop, options: TransportOptions,
        logger: Logger, limit: TimeAmount? = nil
    ) {
        self.address = address
        self.resolver = resolver
        self.eventLoop = eventLoop
        self.options = options
        self.limit = limit ?? options.lookUpTimeout
        self.logger = logger
        if let literal = try? SocketAddress(ipAddress: address.host, port: address.port) { known = [literal] }
        isLiteral = !known.isEmpty
    }

    /// Fails all pending requests for an address.
    package func stop() {
        guard !isStopped else { return }
        isStopped = true
        if case .begun(let timer) = lookUp { timer.cancel() }
        resolver.forget(self)
        tell(.failure(.stopped))
    }

    /// Whether this full address is among the peer's last known addresses.
    func includes(_ source: SourceAddress) -> Bool {
        known.contains { SourceAddress($0, isWhole: true) == source }
    }

    // MARK: Dialling

    /// Tries the addresses in turn, each with the full connect timeout.
    ///
    /// - Parameter dialled: called once.
    func dial(_ dialled: @escaping (Result<any Channel, CloseReason>) -> Void) {
        find { [self] result in
            switch result {
            case .success(let addresses): dial(addresses[...], failure: nil, dialled)
            case .failure(let ending): dialled(.failure(ending))
            }
        }
    }

    private func dial(
        _ addresses: ArraySlice<SocketAddress>, failure: CloseReason?,
        _ dialled: @escaping (Result<any Channel, CloseReason>) -> Void
    ) {
        guard !isStopped else { return dialled(.failure(.stopped)) }
        guard let address = addresses.first else { return dialled(.failure(failure!)) }
        ClientBootstrap(group: eventLoop)
            .connectTimeout(options.handshakeTimeout)
            .replicationOptions(options)
            .connect(to: address)
            .assumeIsolated()
            .whenComplete { result in
                switch result {
                case .success(let socket):
                    dialled(.success(socket))
                case .failure(let error):
                    // The first address is the most likely one, so its error is the one to report.
                    self.dial(addresses.dropFirst(), failure: failure ?? .failed(toConnect: error), dialled)
                }
            }
    }

    /// The peer responded at this address, so it is tried first next time.
    func reached(at address: SocketAddress?) {
        move(address, toFront: true)
    }

    /// The peer was not found at this address, so it is tried last next time.
    func failed(at address: SocketAddress?) {
        move(address, toFront: false)
    }

    private func move(_ address: SocketAddress?, toFront: Bool) {
        guard let place = known.firstIndex(where: { $0 == address }) else { return }
        let moved = known.remove(at: place)
        known.insert(moved, at: toFront ? 0 : known.count)
    }

    // MARK: Looking up

    /// Calls `found` once, synchronously if no lookup is needed. On success there is at least one address.
    package func find(_ found: @escaping (Result<[SocketAddress], CloseReason>) -> Void) {
        guard !isStopped else { return found(.failure(.stopped)) }
        if isLiteral { return found(.success(known)) }
        if case .overdue = lookUp { return found(answer(without: .lookUpTimedOut)) }
        waiting.append(found)
        guard case .none = lookUp else { return }
        lookUp = .begun(
            eventLoop.assumeIsolated().scheduleTask(in: limit) { [weak self] in
                // A timer that was due when it was cancelled still fires.
                guard let self, case .begun = lookUp else { return }
                lookUp = .overdue
                fail(.lookUpTimedOut)
            })
        resolver.find(address.host, for: self) { [weak self] in self?.ended($0) }
    }

    private func ended(_ answer: NameResolver.Answer) {
        if case .begun(let timer) = lookUp { timer.cancel() }
        lookUp = .none
        switch answer {
        case .success(let addresses) where !addresses.isEmpty: succeed(addresses)
        case .success: fail(.failed(toLookUp: "it has no address"))
        case .failure(let error): fail(.failed(toLookUp: error.reason))
        }
    }

    /// Known addresses keep their order, so the last one to respond stays first.
    private func succeed(_ addresses: [SocketAddress]) {
        let addresses = addresses.map { found in
            var found = found
            found.port = address.port
            return found
        }
        let former = known
        known = former.filter { addresses.contains($0) } + addresses.filter { !former.contains($0) }
        trouble = nil
        tell(.success(known))
    }

    private func fail(_ ending: CloseReason) {
        if !known.isEmpty, trouble != ending.cause {
            logger.warning("using the peer's last known address: \(ending)", metadata: ["peer": "\(address)"])
        }
        trouble = ending.cause
        tell(answer(without: ending))
    }

    private func answer(
        without ending: CloseReason
    ) -> Result<[SocketAddress], CloseReason> {
        known.isEmpty ? .failure(ending) : .success(known)
    }

    private func tell(_ result: Result<[SocketAddress], CloseReason>) {
        let told = waiting
        waiting = []
        for found in told { found(result) }
    }
}
