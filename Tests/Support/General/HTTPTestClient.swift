import Foundation

/// A response to a test client.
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

    /// The body, without the newline that follows a JSON object of the native API. A folder's newline is kept.
    package var text: String {
        let isObject = headers["content-type"] == "application/json" && headers["vik-index"] == nil
        let hasNewline = isObject && headers["content-length"] != nil && body.last == UInt8(ascii: "\n")
        return String(decoding: body.dropLast(hasNewline ? 1 : 0), as: UTF8.self)
    }

    /// The body as a JSON object; empty if it is not one.
    package var json: [String: Any] {
        (try? JSONSerialization.jsonObject(with: Data(body))) as? [String: Any] ?? [:]
    }

    package var error: String { json["error"] as? String ?? "" }
    package var code: String? { json["code"] as? String }
    package var outcome: String? { json["outcome"] as? String }
}

/// One HTTP connection that sends exactly the bytes that it is given, over a socket or an embedded channel.
package protocol HTTPTestClient: AnyObject {
    var authority: String { get }
    /// Bytes that have been read, but not parsed.
    var received: [UInt8] { get set }
    /// Whether a read has reached the end of the connection.
    var isClosed: Bool { get }

    /// Returns false if the server closed the connection before everything was sent.
    func send(_ bytes: some Collection<UInt8>) -> Bool
    /// Reads more response bytes. Returns false if none arrive.
    func receiveMore() -> Bool
}

extension HTTPTestClient {
    @discardableResult
    package func send(_ text: String) -> Bool {
        send(text.utf8)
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
            precondition(headers[name] == nil || name == "www-authenticate", "\(name) twice")
            let value = line[line.index(after: colon)...].trimmingCharacters(in: .whitespaces)
            headers[name] = headers[name].map { $0 + ", " + value } ?? value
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

    /// Whether the server closes the connection without sending anything more.
    package func seesEnd() -> Bool {
        while receiveMore() {}
        return isClosed && received.isEmpty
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
}
