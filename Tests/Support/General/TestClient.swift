import Glibc

/// A blocking HTTP client with one connection, which sends exactly the bytes that it is given.
///
/// `@unchecked Sendable`: at most one thread sends and one receives at a time, and only the receiving one touches the
/// variables.
package final class TestClient: HTTPTestClient, @unchecked Sendable {
    private let descriptor: Int32
    package let authority: String
    package var received: [UInt8] = []
    package private(set) var isClosed = false
    /// Whether the connection ends with a reset instead of an orderly close.
    package var resetsOnClose = false

    /// Returns nil if the connection fails.
    ///
    /// - Parameters:
    ///   - host: an IPv4 address.
    ///   - timeout: seconds that one read or write may block.
    ///   - source: the local address to connect from; nil lets the system choose.
    package init?(host: String, port: Int, timeout: Int, receiveBuffer: Int32? = nil, source: String? = nil) {
        authority = "\(host):\(port)"
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        precondition(descriptor >= 0, "cannot open a socket")
        set(SOL_SOCKET, SO_RCVTIMEO, timeval(tv_sec: timeout, tv_usec: 0))
        set(SOL_SOCKET, SO_SNDTIMEO, timeval(tv_sec: timeout, tv_usec: 0))
        set(Int32(IPPROTO_TCP), TCP_NODELAY, Int32(1))
        if let receiveBuffer { set(SOL_SOCKET, SO_RCVBUF, receiveBuffer) }
        if let source { precondition(Self.call(bind, descriptor, source, port: 0) == 0, "cannot use \(source)") }
        let result = Self.retryingInterruptions { Int(Self.call(connect, descriptor, host, port: port)) }
        guard result == 0 else { return nil }
    }

    /// A freeze of the process interrupts any call on a socket that has a timeout.
    private static func retryingInterruptions(_ call: () -> Int) -> Int {
        while true {
            let result = call()
            if result >= 0 || errno != EINTR { return result }
        }
    }

    private static func call(
        _ function: (Int32, UnsafePointer<sockaddr>?, socklen_t) -> Int32, _ descriptor: Int32, _ host: String,
        port: Int
    ) -> Int32 {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = in_port_t(port).bigEndian
        inet_pton(AF_INET, host, &address.sin_addr)
        return withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                function(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
    }

    /// Connects to a server that is known to be listening on 127.0.0.1.
    package convenience init(port: Int, receiveBuffer: Int32? = nil, source: String? = nil) {
        self.init(
            host: "127.0.0.1", port: port, timeout: Int(hangTimeout), receiveBuffer: receiveBuffer, source: source)!
    }

    deinit {
        if resetsOnClose { set(SOL_SOCKET, SO_LINGER, Glibc.linger(l_onoff: 1, l_linger: 0)) }
        Glibc.close(descriptor)
    }

    private func set<Value>(_ level: Int32, _ option: Int32, _ value: Value) {
        withUnsafeBytes(of: value) {
            _ = setsockopt(descriptor, level, option, $0.baseAddress, socklen_t($0.count))
        }
    }

    /// Returns false if the server closed the connection before everything was sent.
    @discardableResult
    package func send(_ bytes: some Collection<UInt8>) -> Bool {
        let bytes = Array(bytes)
        var sent = 0
        while sent < bytes.count {
            let count = Self.retryingInterruptions {
                bytes[sent...].withUnsafeBytes { Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
            }
            guard count > 0 else { return false }
            sent += count
        }
        return true
    }

    package func closeOutput() {
        shutdown(descriptor, Int32(SHUT_WR))
    }

    /// Whether the server has already closed the connection, so that a request would be lost.
    package var isClosedByServer: Bool {
        var byte: UInt8 = 0
        let count = recv(descriptor, &byte, 1, Int32(MSG_PEEK | MSG_DONTWAIT))
        return count == 0 || count < 0 && errno != EAGAIN
    }

    /// Waits for more response bytes. Returns false if the server closed the connection or the read timed out.
    package func receiveMore() -> Bool {
        var buffer = [UInt8](repeating: 0, count: 65_536)
        let count = Self.retryingInterruptions {
            buffer.withUnsafeMutableBytes { recv(descriptor, $0.baseAddress, $0.count, 0) }
        }
        if count == 0 || (count < 0 && errno == ECONNRESET) { isClosed = true }
        guard count > 0 else { return false }
        received += buffer[..<count]
        return true
    }
}
