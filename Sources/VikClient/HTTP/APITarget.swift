import Logging
import NIOCore

/// The address of a node's HTTP API.
package struct APITarget: Equatable, Sendable, CustomStringConvertible {
    /// A name or an IP address, without brackets.
    package let host: String
    package let port: Int
    package let isSecure: Bool

    /// The longest name in DNS (RFC 1035).
    private static let maxHostBytes = 253

    /// Parses `http://host:port` or `https://host:port`.
    ///
    /// - Parameters:
    ///   - requiresPort: if false, the port defaults to that of the scheme.
    ///   - defaultsToHTTPS: whether a URL without a scheme means HTTPS.
    package init(url: some StringProtocol, requiresPort: Bool = true, defaultsToHTTPS: Bool = false)
        throws(ConnectionError)
    {
        isSecure = url.hasPrefix("https://") || (defaultsToHTTPS && !url.hasPrefix("http://"))
        var rest = String(url).trimmingPrefix(isSecure ? "https://" : "http://")
        var port = requiresPort ? nil : isSecure ? 443 : 80
        if let colon = rest.lastIndex(of: ":"), !rest.hasSuffix("]") {
            let digits = rest[colon...].dropFirst()
            port = digits.allSatisfy(\.isNumber) ? Int(digits) : nil
            rest = rest[..<colon]
        }
        let isIPv6 = rest.hasPrefix("[") && rest.hasSuffix("]")
        host = (isIPv6 ? rest.dropFirst().dropLast() : rest).lowercased()
        // The host is copied into a header, so only characters that are valid there may pass.
        let isHost =
            isIPv6
            ? host.count { $0 == ":" } >= 2 && host.allSatisfy { $0.isHexDigit || ":.".contains($0) }
            : host.allSatisfy { $0.isLetter || $0.isNumber || ".-_".contains($0) } && host.first?.isPunctuation == false
        guard isHost, host.allSatisfy(\.isASCII), host.count <= Self.maxHostBytes, let port, 1...65_535 ~= port else {
            throw ConnectionError("expected http://host:port or https://host:port")
        }
        self.port = port
    }

    /// Parses an endpoint as users write it, for a client or a command.
    package init(endpoint: String, defaultsToHTTPS: Bool = false) throws(ConnectionError) {
        let text: String = endpoint.trimmed.lowercased()
        try self.init(
            url: text.dropLast(text.hasSuffix("/") ? 1 : 0), requiresPort: !text.contains("://"),
            defaultsToHTTPS: defaultsToHTTPS)
    }

    /// The endpoints in a list such as `VIKDB_ENDPOINTS`.
    package static func entries(of list: String) -> [String] {
        list.split(separator: ",").map { String($0).trimmed }.filter { !$0.isEmpty }
    }

    /// How an error names a URL that was rejected. Text of any other shape may be a secret in the wrong place.
    package static func quoted(_ url: String) -> String? {
        url.wholeMatch(of: #/[a-z]+://[\w.:/\[\]-]*/#) == nil ? nil : "'\(url)'"
    }

    /// `host:port`.
    package var address: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
    package var description: String { (isSecure ? "https://" : "http://") + address }

    /// Without the scheme's default port, with which a proxy's rules for the host would not match.
    var hostField: String { port == (isSecure ? 443 : 80) ? String(address.dropLast(":\(port)".count)) : address }

    /// The host in canonical notation; nil if it is a name.
    fileprivate var ipAddress: String? { Platform.address(literal: host)?.ipAddress }

    var isLoopback: Bool {
        guard let ipAddress else { return ["localhost", "localhost."].contains(host) }
        return ipAddress == "::1" || ipAddress.trimmingPrefix("::ffff:").hasPrefix("127.")
    }
}

extension String {
    /// Text read from a file often has a line ending or a byte order mark.
    var trimmed: String {
        var text = drop { $0.isWhitespace || $0 == "\u{FEFF}" }
        while text.last?.isWhitespace == true { text.removeLast() }
        return String(text)
    }
}

/// Sets up TLS on connections to HTTPS targets.
package struct APITrust: Sendable {
    private let handlers: @Sendable (APITarget, Logger?) throws -> [any ChannelHandler]

    /// - Parameter handlers: makes the TLS handlers for a server name. If the name is nil, the certificate must list
    ///   the socket's IP address.
    package init(_ handlers: @escaping @Sendable (_ serverName: String?) throws -> [any ChannelHandler]) {
        self.handlers = { target, _ in try handlers(target.ipAddress == nil ? target.host : nil) }
    }

    /// Calls `read` now, and again after one of these files has changed.
    package init<Failure>(following paths: [String], read: @escaping @Sendable () throws(Failure) -> APITrust)
        throws(Failure)
    {
        let trust = try LiveTrust(paths: paths, read: read)
        handlers = { target, logger in try trust.current(logger).dialling(target) }
    }

    /// The first handlers of a connection to `target`.
    package func dialling(_ target: APITarget, logger: Logger? = nil) throws -> [any ChannelHandler] {
        try handlers(target, logger)
    }
}
