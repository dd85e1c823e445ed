import VikWire

/// Parses keys, node names and parameters in request targets.
package enum RequestTarget {
    /// The origin form of a target. HTTP/1.1 servers also accept the absolute form, whose authority then overrides
    /// `Host` (RFC 9112, 3.2.2).
    ///
    /// - Throws: a 400 for any other form, and for characters that must be percent-encoded.
    package static func originForm(
        _ target: String
    ) throws(HTTPFailure) -> (target: String, authority: String?) {
        let bytes = target.utf8.span
        for offset in bytes.indices where !(0x21...0x7E).contains(bytes[offset]) || bytes[offset] == UInt8(ascii: "#") {
            throw .malformed("the target has characters that must be percent-encoded")
        }
        if target.utf8.first == UInt8(ascii: "/") { return (target, nil) }
        for scheme in ["http://", "https://"] where target.prefix(scheme.count).lowercased() == scheme {
            let rest = target.dropFirst(scheme.count)
            let path = rest.drop { $0 != "/" && $0 != "?" }
            guard path.startIndex > rest.startIndex else { break }
            return (path.first == "/" ? String(path) : "/" + path, String(rest[..<path.startIndex]))
        }
        throw .malformed("the target is not a path, expected /path or http://host/path")
    }

    // MARK: Keys

    /// - Parameter name: the path after `/kv/`.
    package static func key(inBase64 name: Span<UInt8>) throws(HTTPFailure) -> [UInt8] {
        guard name.firstOffset(of: UInt8(ascii: "/")) == nil else { throw notBase64("it has a \"/\"") }
        let key: [UInt8]
        if name.firstOffset(of: UInt8(ascii: "%")) == nil {
            key = try decoded(name)
        } else {
            guard let text = PercentDecoding.decode(name) else {
                throw notBase64("it has a \"%\" that is not followed by two hexadecimal digits")
            }
            key = try decoded(text.span)
        }
        guard !key.isEmpty else {
            throw .malformed(
                "the key in the path is empty, expected 1 to \(GatewayLimits.readKey.value) bytes in Base64")
        }
        return try checked(key)
    }

    /// - Parameter name: the path after `/raw/`. The key is its bytes, percent-decoded.
    static func key(asItIs name: Span<UInt8>) throws(HTTPFailure) -> [UInt8] {
        var start = 0
        while start <= name.count {
            let end = name.firstOffset(of: UInt8(ascii: "/"), from: start) ?? name.count
            guard let segment = PercentDecoding.decode(name.extracting(start..<end)) else {
                throw .malformed("the key in the path has a \"%\" that is not followed by two hexadecimal digits")
            }
            // Clients and proxies normalize such paths, which would change the key.
            guard !segment.isEmpty, segment != Array(".".utf8), segment != Array("..".utf8) else {
                throw .malformed(
                    "the key in the path has an empty, \".\" or \"..\" segment; write a slash in the key "
                        + "itself as %2F, or use /kv/ with Base64")
            }
            start = end + 1
        }
        return try checked(PercentDecoding.decode(name)!)
    }

    /// The prefix that a path after `/raw/` names; nil unless it ends with a slash.
    static func folder(_ name: Span<UInt8>) throws(HTTPFailure) -> [UInt8]? {
        guard !name.isEmpty, name[name.count - 1] == UInt8(ascii: "/") else { return nil }
        return try checked(key(asItIs: name.extracting(droppingLast: 1)) + [UInt8(ascii: "/")])
    }

    private static func checked(_ key: [UInt8]) throws(HTTPFailure) -> [UInt8] {
        guard key.count <= GatewayLimits.readKey.value else {
            throw .tooLarge("the key is \(key.count) bytes", GatewayLimits.readKey)
        }
        return key
    }

    private static func decoded(_ text: Span<UInt8>) throws(HTTPFailure) -> [UInt8] {
        try ClientBase64.decode(text, or: notBase64)
    }

    private static func notBase64(_ why: String) -> HTTPFailure {
        .malformed(
            "the key in the path is not Base64 (\(why)), expected the URL-safe alphabet, or the standard one with "
                + "\"/\" as %2F; /raw/ takes keys and values as they are")
    }

    /// A hint for users who put a literal key where Base64 is expected: "greeting" happens to be valid Base64 for a
    /// different, six-byte key. Returns nil if the `/kv/` or `/raw/` target does not suggest this mistake.
    static func hint(on target: String) -> String? {
        let bytes = target.utf8.span
        let route: StaticString = bytes.hasPrefix("/raw/") ? "/raw/" : "/kv/"
        let name = bytes.extracting(droppingFirst: route.utf8CodeUnitCount)
        // Intentional Base64 has capitals or digits within a few characters, and usually decodes to text.
        var end = 0
        while end < name.count, isPartOfWord(name[end]) { end += 1 }
        let isOneWord = end == name.count || name[end] == UInt8(ascii: "?")
        guard isOneWord, let key = try? Base64.decode(name.extracting(..<end), .either) else { return nil }
        let decodesToText = String(validating: key, as: UTF8.self) != nil
        guard !decodesToText else { return nil }
        let word = String(copying: name.extracting(..<end))
        return "/kv/\(word) and /raw/\(word) are two keys: /kv/ takes key and value in Base64, /raw/ as they are"
    }

    private static func isPartOfWord(_ byte: UInt8) -> Bool {
        (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte) || byte == UInt8(ascii: "-") || byte == UInt8(ascii: "_")
    }

    // MARK: Leases

    static func lease(_ name: Span<UInt8>) throws(HTTPFailure) -> LeaseID {
        let digits = String(copying: name)
        guard let lease = LeaseID(digits), String(lease) == digits, lease.isValid else {
            throw .malformed("the lease in the path is not a valid lease \"id\"")
        }
        return lease
    }

    // MARK: Node names

    /// Decodes a path segment into a `-node-id`.
    static func nodeName(_ name: Span<UInt8>) throws(HTTPFailure) -> String {
        guard let bytes = PercentDecoding.decode(name), let nodeName = String(validating: bytes, as: UTF8.self),
            (1...WireLimits.maxNodeNameBytes).contains(bytes.count), bytes.allSatisfy({ $0 >= 0x20 && $0 != 0x7F })
        else {
            throw .malformed(
                "the member in the path is not a -node-id, expected 1 to \(WireLimits.maxNodeNameBytes) bytes without "
                    + "control characters")
        }
        return nodeName
    }

    // MARK: Parameters

    /// The parameter accepted by every request that needs the leader.
    static let forward = "forward"

    /// The value of the target's `forward` parameter, or nil if it is absent.
    ///
    /// - Throws: a 400 unless it is true or false.
    static func asksToForward(_ target: String) throws(HTTPFailure) -> Bool? {
        let bytes = target.utf8.span
        guard let mark = bytes.firstOffset(of: UInt8(ascii: "?")) else { return nil }
        return try QueryParameters.flag("forward", in: bytes.extracting(mark + 1..<bytes.count))
    }
}
