import Glibc

/// A network address as in flags, configurations and handshakes: `host:port`, with brackets around an IPv6 address.
///
/// Only characters that are valid in a host are accepted, so that an address from a peer can be copied into a
/// `Location` header or a log line (invariant 13).
package struct HostPort: Hashable, Sendable, CustomStringConvertible {
    /// A name or an address, without brackets. Only a listen address may have an empty host, meaning all interfaces.
    package let host: String
    /// Only a listen address may have port 0, meaning any free port.
    package let port: Int

    /// The maximum length of a host name in bytes, as in DNS (RFC 1035).
    package static let maxHostBytes = 253

    package init(host: String, port: Int, forListening: Bool = false) throws(WireError) {
        guard port >= (forListening ? 0 : 1), port <= 65_535 else {
            throw .invalid("port \(port) is not between 1 and 65535")
        }
        guard forListening && host.isEmpty || Self.isHost(host.utf8) else {
            throw .invalid("not a host name or address")
        }
        self.host = host
        self.port = port
    }

    /// Parses `host:port`. An address to listen on may lack the host and have port 0.
    ///
    /// - Throws: `.tooLarge` above ``WireLimits/maxAddressBytes``, otherwise `.invalid`.
    package static func parse(_ text: String, forListening: Bool = false) throws(WireError) -> HostPort {
        let bytes = text.utf8
        guard bytes.count <= WireLimits.maxAddressBytes else {
            throw .tooLarge(field: "address", value: UInt64(bytes.count), limit: UInt64(WireLimits.maxAddressBytes))
        }
        guard let colon = bytes.lastIndex(of: UInt8(ascii: ":")) else { throw .invalid("an address must be host:port") }
        let digits = text[bytes.index(after: colon)...]
        guard (1...5).contains(digits.utf8.count), digits.utf8.allSatisfy(isDigit), let port = Int(digits) else {
            throw .invalid("an address must end with a port number")
        }
        var host = text[..<colon]
        if host.utf8.first == UInt8(ascii: "["), host.utf8.last == UInt8(ascii: "]") {
            // Drop bytes, not characters: a combining mark would be dropped with its bracket, and so escape validation.
            host = Substring(host.utf8.dropFirst().dropLast())
            guard host.utf8.contains(UInt8(ascii: ":")) else { throw .invalid("only IPv6 addresses have brackets") }
        } else if host.utf8.contains(UInt8(ascii: ":")) {
            throw .invalid("an IPv6 address needs brackets")
        }
        return try HostPort(host: String(host), port: port, forListening: forListening)
    }

    /// Parses `host` or `host:port`, as in a URL or in HTTP's `Host`. Without a port it is 80. Nil for anything else.
    package init?(authority: String) {
        guard let address = (try? Self.parse(authority)) ?? (try? Self.parse(authority + ":80")) else { return nil }
        self = address
    }

    package var description: String {
        host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    private static func isHost(_ host: String.UTF8View) -> Bool {
        guard let first = host.first, host.count <= maxHostBytes else { return false }
        if host.contains(UInt8(ascii: ":")) {
            return host.count <= 45 && host.count { $0 == UInt8(ascii: ":") } >= 2
                && host.allSatisfy { isHexDigit($0) || $0 == UInt8(ascii: ":") || $0 == UInt8(ascii: ".") }
        }
        return (isDigit(first) || isLetter(first))
            && host.allSatisfy { byte in
                isDigit(byte) || isLetter(byte) || byte == UInt8(ascii: ".") || byte == UInt8(ascii: "-")
                    || byte == UInt8(ascii: "_")
            }
    }

    private static func isDigit(_ byte: UInt8) -> Bool {
        byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9")
    }

    private static func isLetter(_ byte: UInt8) -> Bool {
        let lower = byte | 0x20
        return lower >= UInt8(ascii: "a") && lower <= UInt8(ascii: "z")
    }

    private static func isHexDigit(_ byte: UInt8) -> Bool {
        let lower = byte | 0x20
        return isDigit(byte) || lower >= UInt8(ascii: "a") && lower <= UInt8(ascii: "f")
    }
}

/// Different spellings of the same address. Names are not resolved, so two names of one machine are different
/// addresses.
extension HostPort {
    /// The canonical spelling: names in lower case and without a trailing dot, numeric addresses in one notation.
    package var canonical: HostPort {
        (try? HostPort(host: Self.canonicalHost(host), port: port, forListening: true)) ?? self
    }

    /// Whether this is `0.0.0.0` or `[::]`, which stand for all interfaces and cannot be connected to.
    package var isUnspecified: Bool { ["0.0.0.0", "::"].contains(canonical.host) }

    /// Whether the host is `localhost` or a loopback address.
    package var isLoopback: Bool {
        let host: String = canonical.host
        return isNumeric ? host.hasPrefix("127.") || host == "::1" : host == "localhost"
    }

    /// Whether the host is an IP address, not a name.
    package var isNumeric: Bool {
        let host = canonical.host
        return host.utf8.contains(UInt8(ascii: ":")) || inet_aton(host, nil) != 0
    }

    /// Whether two addresses from configurations are the same, however they are spelled.
    package static func areSame(_ one: String, _ other: String) -> Bool {
        if one == other { return true }
        guard let one = try? parse(one), let other = try? parse(other) else { return false }
        return one.canonical == other.canonical
    }

    private static func canonicalHost(_ host: String) -> String {
        let name: String = host.lowercased()
        var long = in6_addr()
        if inet_pton(AF_INET6, name, &long) == 1 {
            let text: String = text(of: &long, family: AF_INET6)
            // An IPv4-mapped address stands for that IPv4 address.
            return text.hasPrefix("::ffff:") && text.contains(".") ? String(text.trimmingPrefix("::ffff:")) : text
        }
        let relative: String = name.hasSuffix(".") && !name.contains(":") ? String(name.dropLast()) : name
        // Like the resolver, this accepts fewer than four numbers, and octal and hexadecimal ones.
        var short = in_addr()
        return inet_aton(relative, &short) != 0 ? text(of: &short, family: AF_INET) : relative
    }

    private static func text(of address: UnsafeRawPointer, family: Int32) -> String {
        withUnsafeTemporaryAllocation(of: CChar.self, capacity: Int(INET6_ADDRSTRLEN)) { buffer in
            String(cString: inet_ntop(family, address, buffer.baseAddress, socklen_t(buffer.count)))
        }
    }
}

/// A node's advertised API address (invariant 13).
package struct APIAddress: Hashable, Sendable {
    /// `host:port`.
    package let authority: String
    /// Whether it speaks HTTPS.
    package let isSecure: Bool

    package init(_ authority: String, isSecure: Bool = false) {
        self.authority = authority
        self.isSecure = isSecure
    }

    package var url: String { (isSecure ? "https://" : "http://") + authority }
}
