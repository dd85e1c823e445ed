import NIOCore

/// The origin of a connection, for the purposes of a ``Quota``.
///
/// IPv4 is grouped by address and IPv6 by /64, because one ISP customer gets a whole /64 and can use every address in
/// it. Known machines are distinguished by their full address.
public struct SourceAddress: Hashable, Sendable {
    private let isIPv6: Bool
    private let bits: UInt64
    /// The lower 64 bits of an IPv6 address, if they are significant.
    private let host: UInt64
    /// The id of a client's valid token, or 0. Clients at one address have separate shares if their tokens differ.
    package var token: UInt64 = 0

    /// - Parameters:
    ///   - address: nil if unknown; all such connections count as one source.
    ///   - isWhole: whether to distinguish addresses within a /64.
    package init(_ address: SocketAddress?, isWhole: Bool = false) {
        switch address {
        case .v4(let address):
            isIPv6 = false
            host = 0
            // In `struct sockaddr_in` it follows family and port.
            bits = withUnsafeBytes(of: address.address) {
                UInt64(UInt32(bigEndian: $0.loadUnaligned(fromByteOffset: 4, as: UInt32.self)))
            }
        case .v6(let address):
            // In `struct sockaddr_in6` it follows family, port and flow.
            let (prefix, rest) = withUnsafeBytes(of: address.address) {
                (
                    UInt64(bigEndian: $0.loadUnaligned(fromByteOffset: 8, as: UInt64.self)),
                    UInt64(bigEndian: $0.loadUnaligned(fromByteOffset: 16, as: UInt64.self))
                )
            }
            // ::ffff:0:0/96 holds IPv4-mapped addresses.
            isIPv6 = prefix != 0 || rest >> 32 != 0xFFFF
            bits = isIPv6 ? prefix : rest & 0xFFFF_FFFF
            host = isIPv6 && isWhole ? rest : 0
        case .unixDomainSocket, nil:
            isIPv6 = true
            bits = .max
            host = 0
        }
    }
}
