import NIOCore
import Testing
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

extension Model {
    /// The records of the snapshot of this state. The model does not know their ordinals.
    var records: [TestRecord] {
        let system = configuration.map { stored in
            TestRecord(space: 0, key: Array("configuration".utf8), index: stored.version, value: stored.bytes)
        }
        let user = values.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { key, stored in
            TestRecord(key: key, index: stored.version, value: stored.bytes)
        }
        return (system.map { [$0] } ?? []) + user
    }
}

extension SnapshotReader {
    func chunks(targetBytes: Int) throws -> [ByteBuffer] {
        var chunks: [ByteBuffer] = []
        while let chunk = try next(targetBytes: targetBytes) { chunks.append(chunk) }
        return chunks
    }
}

extension TestLog {
    var position: FlushedPosition { FlushedPosition(index: entries.last!.index, term: entries.last!.term) }

    /// Appends a few random puts, deletes, configurations and entries without operations.
    mutating func appendRandom(_ count: Int, _ random: inout SplitMix64) throws {
        for _ in 0..<count {
            switch Int.random(in: 0..<20, using: &random) {
            case 0: try append(ByteBuffer(), kind: .noOp)
            case 1: try append(ByteBuffer(integer: random.next()), kind: .configuration)
            default:
                var command = ByteBuffer()
                let operations = Int.random(in: 1...5, using: &random)
                Command.writeHeader(operationCount: operations, into: &command)
                for _ in 0..<operations {
                    let length = Int.random(in: 1...4, using: &random)
                    let key = (0..<length).map { _ in [0, 1, 97, 255].randomElement(using: &random)! as UInt8 }
                    if Int.random(in: 0..<3, using: &random) == 0 {
                        Command.writeDelete(key: key, into: &command)
                    } else {
                        let count = Int.random(in: 0...400, using: &random)
                        let value = [UInt8](repeating: UInt8.random(in: 0...255, using: &random), count: count)
                        Command.writePut(key: key, value: value, into: &command)
                    }
                }
                try append(command)
            }
        }
    }
}
