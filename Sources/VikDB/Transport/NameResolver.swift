import Glibc
import NIOCore
import NIOPosix
import Synchronization
import VikPlatform
import VikWire

/// Resolves names off the event loop, with one thread per name and at most one lookup per name at a time. A lookup that
/// hangs costs only its thread.
///
/// Bound to its loop.
package final class NameResolver {
    package typealias Answer = Result<[SocketAddress], HostLookUpError>

    /// Maximum number of concurrent lookups, and so of threads: one for each possible member, and as many again for
    /// former members whose names still hang.
    package static let maxLookUps = 2 * WireLimits.maxMembers

    private let eventLoop: any EventLoop
    private let lookUp: HostLookUp
    private let resultSink = LookupResultSink()
    /// The waiting callbacks by name, then by owner.
    private var underWay: [String: [ObjectIdentifier: (Answer) -> Void]] = [:]

    package init(eventLoop: any EventLoop, lookUp: @escaping HostLookUp) {
        eventLoop.preconditionInEventLoop()
        self.eventLoop = eventLoop
        self.lookUp = lookUp
        resultSink.open(to: NIOLoopBound(self, eventLoop: eventLoop))
    }

    /// Calls `found` once, but never synchronously, nor after ``forget(_:)`` or ``close()``. May take forever.
    func find(_ host: String, for owner: AnyObject, _ found: @escaping (Answer) -> Void) {
        if underWay[host] != nil {
            underWay[host]![ObjectIdentifier(owner)] = found
            return
        }
        let isStarted = underWay.count < Self.maxLookUps && start(host)
        underWay[host] = [ObjectIdentifier(owner): found]
        guard !isStarted else { return }
        eventLoop.assumeIsolated().execute { [self] in
            ended(host, .failure(HostLookUpError("too many names are being looked up")))
        }
    }

    /// Drops the callbacks of `owner`. A lookup in progress continues, so no second one starts for the same name.
    func forget(_ owner: AnyObject) {
        for host in underWay.keys { underWay[host]![ObjectIdentifier(owner)] = nil }
    }

    /// Drops all callbacks. The loop may end after this; threads that hang are abandoned.
    package func close() {
        resultSink.close()
        underWay = [:]
    }

    private func start(_ host: String) -> Bool {
        DetachedThread.run { [lookUp, resultSink] in
            let answer: Answer
            do throws(HostLookUpError) {
                answer = .success(try lookUp(host))
            } catch {
                answer = .failure(error)
            }
            resultSink.deliver(host, answer)
        }
    }

    fileprivate func ended(_ host: String, _ answer: Answer) {
        for found in (underWay.removeValue(forKey: host) ?? [:]).values { found(answer) }
    }
}

/// Delivers results from lookup threads to the resolver's loop until the resolver is closed. Thread-safe.
private final class LookupResultSink: Sendable {
    private let resolver = Mutex<NIOLoopBound<NameResolver>?>(nil)

    func open(to resolver: NIOLoopBound<NameResolver>) {
        self.resolver.withLock { $0 = resolver }
    }

    func close() {
        resolver.withLock { $0 = nil }
    }

    /// Holds the lock while scheduling the result, because the loop may shut down after ``close()``.
    func deliver(_ host: String, _ answer: NameResolver.Answer) {
        resolver.withLock { resolver in
            guard let resolver else { return }
            resolver.eventLoop.execute { resolver.value.ended(host, answer) }
        }
    }
}

/// Resolves a name to addresses with port 0. May block forever, so it runs on a thread that nobody joins.
package typealias HostLookUp = @Sendable (_ host: String) throws(HostLookUpError) -> [SocketAddress]

package struct HostLookUpError: Error, Equatable {
    /// The same text for the same cause.
    package let reason: String

    package init(_ reason: String) {
        self.reason = reason
    }
}

/// The system's resolver: /etc/hosts, DNS, and whatever else the machine uses.
package enum SystemHosts {
    /// Further addresses of a name are ignored.
    static let maxAddresses = 16

    /// Resolves `host`, and tries to bind a socket to one of its addresses, on any free port.
    @Sendable package static func isBindable(_ host: String) -> Bool? {
        guard let addresses = try? lookUp(host) else { return nil }
        return addresses.contains(where: canBind)
    }

    /// Whether this machine has the IP address, whatever runs at the port.
    package static func has(_ address: SocketAddress) -> Bool {
        var anyPort = address
        anyPort.port = 0
        return canBind(to: anyPort)
    }

    /// Whether an interface has the IP address. With `ip_nonlocal_bind`, any address can be bound.
    package static func isAssigned(_ address: SocketAddress) -> Bool {
        guard let devices = try? System.enumerateDevices(), let ip = address.ipAddress else { return has(address) }
        return ip.hasPrefix("127.") || devices.contains { $0.address?.ipAddress == ip }
    }

    package static func canBind(to address: SocketAddress) -> Bool {
        let descriptor = socket(Int32(address.protocol.rawValue), Int32(SOCK_STREAM.rawValue), 0)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        // Connections of a program that has ended are no obstacle.
        var enabled: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &enabled, socklen_t(MemoryLayout<Int32>.size))
        return address.withSockAddr { pointer, size in bind(descriptor, pointer, socklen_t(size)) == 0 }
    }

    @Sendable package static func lookUp(_ host: String) throws(HostLookUpError) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(host, nil, &hints, &list)
        guard code == 0 else { throw HostLookUpError(String(cString: gai_strerror(code))) }
        defer { freeaddrinfo(list) }
        var addresses: [SocketAddress] = []
        var next = list
        while let entry = next?.pointee, addresses.count < maxAddresses {
            next = entry.ai_next
            guard let bytes = UnsafeRawPointer(entry.ai_addr) else { continue }
            switch entry.ai_family {
            case AF_INET: addresses.append(SocketAddress(bytes.loadUnaligned(as: sockaddr_in.self)))
            case AF_INET6: addresses.append(SocketAddress(bytes.loadUnaligned(as: sockaddr_in6.self)))
            default: break
            }
        }
        return addresses
    }
}
