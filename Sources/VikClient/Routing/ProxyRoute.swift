/// The values of the header `Vik-Route`, by which a proxy chooses a node. A client takes the next after each failure.
package enum ProxyRoute {
    /// Every number of nodes up to seven divides it.
    private static let labelCount: Int = 420

    /// At each index, the first integer that nginx's `hash` turns into that index, modulo ``labelCount``.
    ///
    /// nginx takes the remainder by its number of servers, so consecutive labels lead to consecutive nodes. Arbitrary
    /// ones would send every third retry back to the node that has just failed.
    package static let labels: [String] = {
        var labels: [Int: String] = [:]
        var number = 0
        while labels.count < labelCount {
            let index = Int(crc32(of: "\(number)") >> 16 & 0x7FFF) % labelCount
            if labels[index] == nil { labels[index] = "\(number)" }
            number += 1
        }
        return labels.sorted { $0.key < $1.key }.map(\.value)
    }()

    /// Spreads machines over the nodes.
    private static let firstTurn: Int = .init(crc32(of: Platform.hostName) >> 1)

    /// - Parameter turn: counts the failures so far.
    /// - Returns: nil while several endpoints have had no failure. They are usually the nodes themselves.
    static func label(turn: Int, endpointCount: Int) -> String? {
        turn == 0 && endpointCount > 1 ? nil : labels[(firstTurn + turn) % labelCount]
    }

    /// The CRC-32 of zlib, which this module does not link.
    private static func crc32(of text: String) -> UInt32 {
        var remainder = UInt32.max
        for byte in text.utf8 {
            remainder ^= UInt32(byte)
            for _ in 0..<8 {
                let divisor: UInt32 = remainder & 1 == 1 ? 0xEDB8_8320 : 0
                remainder = (remainder >> 1) ^ divisor
            }
        }
        return ~remainder
    }
}
