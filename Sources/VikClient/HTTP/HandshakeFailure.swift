import NIOCore
import NIOSSL

/// Explains the errors of swift-nio-ssl in terms of the parameters of ``VikClient/TLS``.
enum HandshakeFailure {
    private static let maxListedHosts: Int = 8
    private static let explanations: [(code: String, sentence: String)] = [
        ("CERTIFICATE_VERIFY_FAILED", "the node's certificate is expired or not from a trusted CA: see caFile"),
        ("CERTIFICATE_REQUIRED", "the node requires a client certificate: set certificateFile and keyFile"),
        ("ALERT_CERTIFICATE", "the node rejected the client certificate"),
        ("WRONG_VERSION_NUMBER", "the port does not speak TLS: try http://"),
    ]

    /// What to do about a common handshake error; nil for other errors.
    ///
    /// - Parameter presented: the node's certificate, if the handshake got that far.
    static func explanation(of error: any Error, host: String, presented: NIOSSLCertificate?) -> String? {
        if error as? NIOSSLExtraError == .failedToValidateHostname {
            return "the node's certificate is for \(presented.map(hostList) ?? "another host"), not for \(host)"
        }
        guard error is NIOSSLError || error is NIOSSLExtraError || error is BoringSSLError else { return nil }
        let text = "\(error)"
        return explanations.first { text.contains($0.code) }?.sentence
    }

    /// The first host names and addresses of a certificate, safe to print.
    private static func hostList(of certificate: NIOSSLCertificate) -> String {
        let hosts = CertificateHosts.list(in: (try? certificate.toDERBytes()) ?? [])
        guard !hosts.isEmpty else { return "no host" }
        let rest = hosts.count - maxListedHosts
        return hosts.prefix(maxListedHosts).joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : "")
    }
}

/// Reads a certificate's alternative names (RFC 5280, 4.2.1.6), for which swift-nio-ssl has no stable API. They are
/// for messages only, and decide nothing.
enum CertificateHosts {
    private typealias Element = (tag: UInt8, contents: ArraySlice<UInt8>)

    private static let extensionsTag: UInt8 = 0xA3
    private static let nameTag: UInt8 = 0x82
    private static let addressTag: UInt8 = 0x87
    private static let alternativeNamesID: ArraySlice<UInt8> = [0x55, 0x1D, 0x11]
    /// The longest name in DNS (RFC 1035).
    private static let maxHostBytes: Int = 253

    /// Host names and addresses, safe to print.
    static func list(in der: [UInt8]) -> [String] {
        let certificate = children(of: (tag: 0, contents: der[...])).first
        let fields = children(of: children(of: certificate).first)
        let extensionList = children(of: fields.first { $0.tag == extensionsTag }).first
        let extensions = children(of: extensionList).map(children)
        let value = extensions.first { $0.first?.contents == alternativeNamesID }?.last
        return children(of: children(of: value).first).compactMap(host)
    }

    private static func host(in name: Element) -> String? {
        let bytes = name.contents.prefix(maxHostBytes)
        switch name.tag {
        case nameTag: return String(decoding: bytes.map { 0x21...0x7E ~= $0 ? $0 : UInt8(ascii: "?") }, as: UTF8.self)
        case addressTag: return try? SocketAddress(packedIPAddress: ByteBuffer(bytes: bytes), port: 0).ipAddress
        default: return nil
        }
    }

    private static func children(of parent: Element?) -> [Element] {
        var rest = parent?.contents ?? []
        var elements: [Element] = []
        while let tag = rest.popFirst(), let head = rest.popFirst(), head < 0x84 {
            // From 128 on, the first byte counts the bytes of the length.
            let digits = rest.prefix(max(Int(head) - 0x80, 0))
            let length: Int = digits.isEmpty ? Int(head) : digits.reduce(0) { $0 << 8 | Int($1) }
            elements.append((tag, rest.dropFirst(digits.count).prefix(length)))
            rest = rest.dropFirst(digits.count + length)
        }
        return elements
    }
}
