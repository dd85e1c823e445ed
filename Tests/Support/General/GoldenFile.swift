import Foundation
import NIOCore

/// The file `frames.txt` of a protocol version: blocks that consist of a name, a description and hex dumps.
package struct GoldenFile {
    package let name: String
    package let description: String
    package let bytes: ByteBuffer

    package static let fileName = "frames.txt"

    package static func read(_ folder: URL) -> [GoldenFile] {
        let file = folder.appending(path: fileName)
        guard let text = try? String(contentsOf: file, encoding: .utf8) else { return [] }
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false).filter { !$0.hasPrefix("#") }
        return lines.split(separator: "").map { block in
            let block = Array(block)
            let digits = Array(block.dropFirst(2).joined())
            let bytes = stride(from: 0, to: digits.count, by: 2).map {
                UInt8(String(digits[$0...$0 + 1]), radix: 16)!
            }
            return GoldenFile(
                name: String(block[0]), description: String(block[1]), bytes: ByteBuffer(bytes: bytes))
        }
    }
}
