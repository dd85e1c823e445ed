import NIOCore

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
