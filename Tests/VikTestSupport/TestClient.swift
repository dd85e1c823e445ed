import Foundation
import Glibc

/// A response to a ``TestClient``.
package struct HTTPAnswer: Sendable {
    package let status: Int
    /// The status line and the headers, as they were sent.
    package let head: String
    /// Names in lower case.
    package let headers: [String: String]
    package fileprivate(set) var body: [UInt8]

    package init(status: Int, head: String = "", headers: [String: String] = [:], body: [UInt8] = []) {
        self.status = status
        self.head = head
        self.headers = headers
        self.body = body
    }

    package var text: String { String(decoding: body, as: UTF8.self) }
}

/// A blocking HTTP client with one connection, which sends exactly the bytes that it is given.
///
/// `@unchecked Sendable`: at most one thread sends and one receives at a time, and only the receiving one touches the
/// variables.
package final class TestClient: @unchecked Sendable {
    private let descriptor: Int32
    private let authority: String
    private var received: [UInt8] = []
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
        guard Self.call(connect, descriptor, host, port: port) == 0 else { return nil }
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
        self.init(host: "127.0.0.1", port: port, timeout: 10, receiveBuffer: receiveBuffer, source: source)!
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
            let count = bytes[sent...].withUnsafeBytes {
                Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
            }
            guard count > 0 else { return false }
            sent += count
        }
        return true
    }

    @discardableResult
    package func send(_ text: String) -> Bool {
        send(text.utf8)
    }

    package func closeOutput() {
        shutdown(descriptor, Int32(SHUT_WR))
    }

    /// Sends a request with the headers that its body needs and `headers`, and reads the response.
    package func request(
        _ method: String, _ target: String, _ body: String? = nil, headers: [String] = [],
        contentType: String? = "application/json"
    ) -> HTTPAnswer? {
        var text = "\(method) \(target) HTTP/1.1\r\nHost: \(authority)\r\n"
        for header in headers { text += header + "\r\n" }
        if let body {
            if let contentType { text += "Content-Type: \(contentType)\r\n" }
            text += "Content-Length: \(body.utf8.count)\r\n"
            text += "\r\n" + body
        } else {
            text += "\r\n"
        }
        guard send(text) else { return nil }
        return response(toHead: method == "HEAD")
    }

    /// The next response, or nil if the server closes the connection or stays silent.
    package func response(toHead: Bool = false) -> HTTPAnswer? {
        guard let bytes = receive(through: Array("\r\n\r\n".utf8)) else { return nil }
        let head = String(decoding: bytes, as: UTF8.self)
        let lines = head.components(separatedBy: "\r\n")
        let parts = lines[0].split(separator: " ")
        precondition(parts.count >= 3 && parts[0] == "HTTP/1.1", "status line: \(lines[0])")
        var headers: [String: String] = [:]
        for line in lines.dropFirst() where !line.isEmpty {
            let colon = line.firstIndex(of: ":")!
            let name = line[..<colon].lowercased()
            precondition(headers[name] == nil, "\(name) twice")
            headers[name] = line[line.index(after: colon)...].trimmingCharacters(in: .whitespaces)
        }
        var response = HTTPAnswer(status: Int(parts[1])!, head: head, headers: headers)
        guard ![100, 204, 304].contains(response.status), !toHead else { return response }
        if response.headers["transfer-encoding"] == "chunked" {
            guard let body = chunks() else { return nil }
            response.body = body
            return response
        }
        guard let length = Int(response.headers["content-length"] ?? "") else { return nil }
        while received.count < length {
            guard receiveMore() else { return nil }
        }
        response.body = Array(received.prefix(length))
        received.removeFirst(length)
        return response
    }

    /// Reads a chunked body; nil if the connection ends before the body is complete.
    private func chunks() -> [UInt8]? {
        var body: [UInt8] = []
        while let line = receive(through: Array("\r\n".utf8)) {
            let size = Int(String(decoding: line.dropLast(2), as: UTF8.self), radix: 16)!
            while received.count < size + 2 {
                guard receiveMore() else { return nil }
            }
            body += received.prefix(size)
            received.removeFirst(size + 2)
            if size == 0 { return body }
        }
        return nil
    }

    /// The next line, without its newline.
    package func line() -> String? {
        receive(through: [UInt8(ascii: "\n")]).map { String(decoding: $0.dropLast(), as: UTF8.self) }
    }

    /// Everything until the server closes the connection.
    package func everything() -> [UInt8] {
        while receiveMore() {}
        defer { received = [] }
        return received
    }

    /// Like `response()`, but pauses after every 64 KiB.
    package func slowResponse(pause: Duration) async -> HTTPAnswer? {
        while !hasResponse {
            guard receiveMore() else { return nil }
            try? await Task.sleep(for: pause)
        }
        return response()
    }

    /// Whether a whole response has arrived.
    private var hasResponse: Bool {
        guard let head = received.firstRange(of: Array("\r\n\r\n".utf8)) else { return false }
        let text = String(decoding: received[..<head.lowerBound], as: UTF8.self).lowercased()
        guard let field = text.firstRange(of: "content-length: "),
            let length = Int(text[field.upperBound...].prefix { $0.isNumber })
        else { return false }
        return received.count - head.upperBound >= length
    }

    /// Whether the server closes the connection without sending anything more.
    package func seesEnd() -> Bool {
        while receiveMore() {}
        return isClosed && received.isEmpty
    }

    /// Whether the server has already closed the connection, so that a request would be lost.
    package var isClosedByServer: Bool {
        var byte: UInt8 = 0
        let count = recv(descriptor, &byte, 1, Int32(MSG_PEEK | MSG_DONTWAIT))
        return count == 0 || count < 0 && errno != EAGAIN
    }

    private func receive(through mark: [UInt8]) -> [UInt8]? {
        while true {
            if let range = received.firstRange(of: mark) {
                let head = Array(received[..<range.upperBound])
                received.removeFirst(range.upperBound)
                return head
            }
            guard receiveMore() else { return nil }
        }
    }

    /// Waits for more response bytes. Returns false if the server closed the connection or the read timed out.
    package func receiveMore() -> Bool {
        var buffer = [UInt8](repeating: 0, count: 65_536)
        let count = buffer.withUnsafeMutableBytes { recv(descriptor, $0.baseAddress, $0.count, 0) }
        if count == 0 || (count < 0 && errno == ECONNRESET) { isClosed = true }
        guard count > 0 else { return false }
        received += buffer[..<count]
        return true
    }
}
