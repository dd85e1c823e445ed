import Glibc
import Testing

/// Small files, read and written whole.
enum TextFile {
    static func read(_ path: String) -> String {
        String(decoding: bytes(path), as: UTF8.self)
    }

    static func bytes(_ path: String) -> [UInt8] {
        let descriptor = open(path, O_RDONLY)
        guard descriptor >= 0 else { return [] }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = Glibc.read(descriptor, &chunk, chunk.count)
            guard count > 0 else { return bytes }
            bytes.append(contentsOf: chunk[..<count])
        }
    }

    static func write(_ text: String, to path: String) {
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
        precondition(descriptor >= 0, "cannot write \(path)")
        defer { close(descriptor) }
        var rest = Array(text.utf8)[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            precondition(count > 0, "cannot write \(path)")
            rest = rest.dropFirst(count)
        }
    }

    /// Flips one bit in the first occurrence of `text`, leaving the rest of the file unchanged.
    static func damage(_ text: String, in path: String) throws {
        let bytes = bytes(path)
        let offset = try #require(bytes.indices.first { bytes[$0...].starts(with: text.utf8) })
        let descriptor = open(path, O_WRONLY)
        defer { close(descriptor) }
        var flipped = bytes[offset] ^ 1
        try #require(pwrite(descriptor, &flipped, 1, offset) == 1)
    }
}
