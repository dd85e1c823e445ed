import NIOCore
import VikDB
import VikWire

/// One put. Its value begins with its unique number.
package struct WorkloadPut: Equatable {
    package let key: Int
    let number: UInt64
}

/// Turns the numbers of keys and writes into keys and values, and back. Depends only on the seed.
///
/// A key has 12 bytes: 6 that look random, so that puts do not arrive in key order, then its number. A value is the
/// write's number in 6 bytes, then filler that all values share. Both parts of a value, and of a key, are multiples of
/// three bytes, so each has its own Base64 text: only 8 characters of a prebuilt request body change from put to put.
///
/// In a cluster with other data, a key is printable instead: a folder, then the Base64 text of those 12 bytes.
package struct Workload: Sendable {
    private static let keyBytes = 12
    static let stampBytes = 6

    private let seed: UInt64
    private let folder: String?
    private let filler: [UInt8]
    private let commandTemplate: ByteBuffer
    private let bodyTemplate: ByteBuffer

    /// - Parameter folder: what printable keys begin with, or nil for binary keys. Only ``path(_:)`` uses it.
    package init(valueSize: Int, seed: UInt64, folder: String?) {
        precondition(valueSize >= Self.stampBytes, "a value must have room for its number")
        var random = SplitMix64(seed: seed)
        self.seed = random.next()
        self.folder = folder
        filler = (0..<valueSize - Self.stampBytes).map { _ in UInt8.random(in: .min ... .max, using: &random) }
        commandTemplate = Command.put(
            key: [UInt8](repeating: 0, count: Self.keyBytes),
            value: [UInt8](repeating: 0, count: Self.stampBytes) + filler)
        let value = [UInt8](repeating: 0, count: Self.stampBytes) + filler
        var body = ByteBuffer(string: Self.bodyStart)
        Base64.encode(value.span, into: &body)
        body.writeString("\"}")
        bodyTemplate = body
    }

    static func keyBytes(in folder: String?) -> Int {
        folder.map { $0.utf8.count + keyBytes / 3 * 4 } ?? keyBytes
    }

    /// The binary key.
    func key(_ key: Int) -> [UInt8] {
        sixBytes(scrambled(key)) + sixBytes(UInt64(key))
    }

    /// The encoded ``Command``.
    package func command(_ write: WorkloadPut) -> ByteBuffer {
        var command = commandTemplate
        let start = Command.headerBytes + Command.operationHeaderBytes
        command.set48Bits(scrambled(write.key), at: start)
        command.set48Bits(UInt64(write.key), at: start + 6)
        command.set48Bits(write.number, at: start + Self.keyBytes)
        return command
    }

    /// The key's path in the HTTP API.
    func path(_ key: Int) -> String {
        let bytes = folder == nil ? self.key(key) : Array(name(key).utf8)
        var path = ByteBuffer(string: "/kv/")
        Base64.encodeForURL(bytes.span, into: &path)
        return String(buffer: path)
    }

    /// The key itself if it is printable, and otherwise its number.
    func name(_ key: Int) -> String {
        guard let folder else { return "key \(key)" }
        let bytes = self.key(key)
        var name = ByteBuffer(string: folder)
        Base64.encodeForURL(bytes.span, into: &name)
        return String(buffer: name)
    }

    /// The body of a put in the HTTP API.
    func body(_ write: WorkloadPut) -> ByteBuffer {
        let stamp = sixBytes(write.number)
        var digits = ByteBuffer()
        Base64.encode(stamp.span, into: &digits)
        var body = bodyTemplate
        body.setBuffer(digits, at: Self.bodyStart.utf8.count)
        return body
    }

    /// The number of the write that produced this value, or nil if the value is not from this benchmark.
    func number(of value: [UInt8]) -> UInt64? {
        guard value.count == Self.stampBytes + filler.count, value[Self.stampBytes...].elementsEqual(filler) else {
            return nil
        }
        return value[..<Self.stampBytes].reduce(0) { $0 << 8 | UInt64($1) }
    }

    private static let bodyStart = #"{"value":""#

    private func scrambled(_ key: Int) -> UInt64 {
        var random = SplitMix64(seed: seed ^ UInt64(key))
        return random.next() >> 16
    }
}

extension ByteBuffer {
    /// Writes the number's low 6 bytes, big-endian.
    fileprivate mutating func set48Bits(_ number: UInt64, at index: Int) {
        setInteger(UInt16(truncatingIfNeeded: number >> 32), at: index)
        setInteger(UInt32(truncatingIfNeeded: number), at: index + 2)
    }
}

private func sixBytes(_ number: UInt64) -> [UInt8] {
    (0..<6).map { UInt8(truncatingIfNeeded: number >> (40 - 8 * $0)) }
}
