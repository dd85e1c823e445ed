import Foundation
import NIOCore
import VikTestSupport
import VikWire

/// The expected contents of a fixture's store, from its `expected.json`. It is read without any of VikDB's codecs.
struct ExpectedStore: Codable, Equatable {
    struct Position: Codable, Equatable {
        var index: LogIndex
        var term: Term
    }

    struct Operation: Codable, Equatable {
        var put: String?
        var value: String?
        var delete: String?
    }

    struct Members: Codable, Equatable {
        struct Member: Codable, Equatable {
            var id: String
            var store: String
            var role: String
            var address: String
            var nodeName: String

            private enum CodingKeys: String, CodingKey {
                case id, store, role, address
                case nodeName = "label"
            }
        }

        var clusterID: String
        var members: [Member]

        private enum CodingKeys: String, CodingKey {
            case members
            case clusterID = "incarnation"
        }
    }

    struct LogEntry: Codable, Equatable {
        var index: LogIndex
        var term: Term
        var kind: String
        var operations: [Operation]?
        var configuration: Members?
        /// The raw payload of a transaction.
        var payload: String?
    }

    struct Value: Codable, Equatable {
        var key: String
        var value: String
        var version: LogIndex
        /// Set only if a transaction has written to an existing key.
        var created: LogIndex?
        var writes: UInt64?
        /// Set only if the other fields do not imply it.
        var etcdVersion: UInt64?
        /// Set only for keys that expire.
        var deadline: UInt64?
        var lease: UInt64?
    }

    var store: String
    var term: Term
    var vote: String
    var commit: LogIndex
    /// The entry just before the log.
    var base: Position
    /// The last entry that the tables include, and the last one of the snapshot that was installed.
    var flushed: Position
    var installed: LogIndex
    /// Whether the node crashed, so that a check has notes.
    var hasLeftovers: Bool
    var log: [LogEntry]
    /// All keys after entry `commit` was applied, and the configuration at that point.
    var values: [Value]
    var configuration: Members?
    var configurationVersion: LogIndex?
    var stateHash: String
}

extension ExpectedStore.LogEntry {
    init(_ entry: Entry) throws {
        self.init(index: entry.index, term: entry.term, kind: "")
        switch entry.kind {
        case .noOp: kind = "no operation"
        case .configuration:
            kind = "configuration"
            configuration = .init(try Configuration(from: entry.payload))
        case .transaction, .clock, .lease, .cleanup, .token, .history, .archive:
            kind = "\(entry.kind)"
            payload = FixtureText.text(Array(entry.payload.readableBytesView))
        case .command:
            kind = "command"
            var operations: [ExpectedStore.Operation] = []
            try Command.forEachOperation(in: entry.payload) { _, key, value in
                let key = FixtureText.text(Array(key))
                operations.append(
                    value.map { .init(put: key, value: FixtureText.text(Array($0))) } ?? .init(delete: key))
            }
            self.operations = operations
        }
    }
}

extension ExpectedStore.Members {
    init(_ configuration: Configuration) {
        clusterID = "\(configuration.clusterID)"
        members = configuration.members.map {
            Member(id: "\($0.id)", store: "\($0.store)", role: "\($0.role)", address: $0.address, nodeName: $0.nodeName)
        }
    }
}

extension [ExpectedStore.Value] {
    init(_ values: [[UInt8]: StoredValue]) {
        self = values.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { key, stored in
            let isPlain = stored.created == stored.version
            var value = ExpectedStore.Value(
                key: FixtureText.text(key), value: FixtureText.text(stored.bytes), version: stored.version,
                created: isPlain ? nil : stored.created, writes: isPlain ? nil : stored.writes,
                etcdVersion: stored.metadata.explicitEtcdVersion)
            switch stored.expiration {
            case .at(let time): value.deadline = time.rawValue
            case .withLease(let lease): value.lease = lease
            case .after, nil: break
            }
            return value
        }
    }

    var stored: [[UInt8]: StoredValue] {
        var result: [[UInt8]: StoredValue] = [:]
        for item in self {
            result[FixtureText.bytes(item.key)] = StoredValue(
                bytes: FixtureText.bytes(item.value), version: item.version, created: item.created,
                writes: item.writes ?? 1,
                expiration: item.deadline.map { .at(ClusterTime(rawValue: $0)) }
                    ?? item.lease.map { .withLease($0) },
                etcdVersion: item.etcdVersion
            )
        }
        return result
    }
}

/// Readable text for bytes: printable ASCII is unchanged, everything else in hex.
enum FixtureText {
    private static let mark = "hex:"

    static func text(_ bytes: [UInt8]) -> String {
        let text = String(decoding: bytes, as: UTF8.self)
        guard bytes.allSatisfy({ (0x20...0x7e).contains($0) }), !text.hasPrefix(mark) else {
            return mark + bytes.map { String(UInt16($0) + 0x100, radix: 16).dropFirst() }.joined()
        }
        return text
    }

    static func bytes(_ text: String) -> [UInt8] {
        guard text.hasPrefix(mark) else { return Array(text.utf8) }
        let digits = Array(text.dropFirst(mark.count))
        return stride(from: 0, to: digits.count, by: 2).map { UInt8(String(digits[$0...$0 + 1]), radix: 16)! }
    }
}
