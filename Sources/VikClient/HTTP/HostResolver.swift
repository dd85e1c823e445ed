import Dispatch
import NIOCore
import NIOPosix
import Synchronization

/// Resolves each host name on a thread of its own. Thread-safe.
///
/// NIO's resolver has one queue per event loop, where a slow name holds up all others, and IP addresses too.
package final class HostResolver: Sendable {
    /// How long to wait for a lookup before using the name's previous addresses.
    private static let refreshTime = Duration.milliseconds(200)
    /// Limits the threads and the memory that redirects can cause.
    private static let maxNames = 256

    private struct Name {
        /// From the last lookup that succeeded.
        var addresses: [SocketAddress] = []
        /// The tasks that wait for the lookup in progress; nil if there is none.
        var waiters: [ObjectIdentifier: Wakeup]?
    }

    private let names = Mutex<[String: Name]>([:])
    private let lookUp: @Sendable (String) -> [SocketAddress]

    /// - Parameter lookUp: may block. By default the system's resolver is used.
    package init(lookUp: (@Sendable (String) -> [SocketAddress])? = nil) {
        self.lookUp = lookUp ?? { Platform.addresses(of: $0) }
    }

    /// - Returns: at least one address, without a port.
    func addresses(of host: String, _ wakeup: Wakeup, until end: Instant) async throws(ConnectionError)
        -> [SocketAddress]
    {
        if let address = Platform.address(literal: host) { return [address] }
        let isKnown = try join(lookupOf: host, wakeup)
        let id = ObjectIdentifier(wakeup)
        let end = isKnown ? min(end, .now + Self.refreshTime) : end
        while names.withLock({ $0[host]?.waiters?[id] != nil }), await wakeup.wait(until: end) {}
        let (isPending, addresses) = names.withLock { names in
            (names[host]?.waiters?.removeValue(forKey: id) != nil, names[host]?.addresses ?? [])
        }
        guard addresses.isEmpty else { return addresses }
        throw ConnectionError(isPending ? "the name lookup timed out" : "the name cannot be resolved")
    }

    /// Starts the first lookups of these hosts, so that slow ones overlap instead of each taking an attempt's time.
    func prefetch(_ hosts: [String]) {
        for host in hosts where Platform.address(literal: host) == nil {
            guard names.withLock({ $0[host]?.addresses.isEmpty ?? true }) else { continue }
            // At the limit of names, the attempt that needs this one reports the error.
            _ = try? join(lookupOf: host, nil)
        }
    }

    /// Starts a lookup unless one is in progress.
    ///
    /// - Returns: whether the name was resolved before.
    private func join(lookupOf host: String, _ wakeup: Wakeup?) throws(ConnectionError) -> Bool {
        try names.withLock { names throws(ConnectionError) in
            if names[host] == nil, names.count >= Self.maxNames {
                names = names.filter { $0.value.waiters != nil }
                guard names.count < Self.maxNames else { throw ConnectionError("too many name lookups are pending") }
            }
            if names[host]?.waiters == nil {
                names[host, default: Name()].waiters = [:]
                // A new serial queue gets a thread even when those of the global queues are all blocked.
                DispatchQueue(label: "vikdb.resolver").async { self.finish(host, self.lookUp(host)) }
            }
            if let wakeup { names[host]?.waiters?[ObjectIdentifier(wakeup)] = wakeup }
            return names[host]?.addresses.isEmpty == false
        }
    }

    private func finish(_ host: String, _ addresses: [SocketAddress]) {
        let waiters = names.withLock { names in
            // A cluster stays reachable while the name server is down.
            // It may also shuffle the same addresses.
            if !addresses.isEmpty, Set(addresses) != Set(names[host]?.addresses ?? []) {
                names[host]?.addresses = addresses
            }
            return names[host]?.waiters.take()
        }
        for wakeup in (waiters ?? [:]).values { wakeup.signal() }
    }
}

/// Hands addresses to NIO, which tries each a quarter of a second after the one before it. Each round of failures
/// begins with the next address.
struct ResolvedAddresses: Resolver, Sendable {
    let addresses: [SocketAddress]
    let round: Int
    let eventLoop: any EventLoop

    /// All of them, because NIO would otherwise always begin with IPv6.
    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        let first: Int = round % addresses.count
        var inTurn = Array(addresses[first...] + addresses[..<first])
        for index in inTurn.indices { inTurn[index].port = port }
        return eventLoop.makeSucceededFuture(inTurn)
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        eventLoop.makeSucceededFuture([])
    }

    func cancelQueries() {}
}
