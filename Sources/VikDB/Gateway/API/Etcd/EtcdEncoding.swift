import VikService
import VikWire

/// The `header` of every response.
struct EtcdHeader {
    private let node: ServingNode
    var revision: LogIndex

    init(_ node: ServingNode) {
        self.node = node
        revision = node.applied
    }

    init(_ status: NodeStatus, revision: LogIndex) {
        self.init(ServingNode(status, applied: revision))
    }

    var level: Level { node.level }

    /// Writes the `header` field of a message.
    func write(to json: inout JSONWriter) {
        json.object("header") { json in
            json.field("cluster_id", quoted: node.cluster)
            json.protoField("member_id", node.member)
            json.protoField("revision", revision)
            json.protoField("raft_term", node.term)
        }
    }
}

/// The JSON form of protocol buffers writes numbers of 64 bits as strings. It omits fields that are zero, false or
/// empty, and clients test for their presence.
extension JSONWriter {
    mutating func protoField(_ name: StaticString, _ number: some BinaryInteger) {
        if number != 0 { field(name, quoted: number) }
    }

    mutating func protoField(_ name: StaticString, _ number: some WireInteger<UInt64>) {
        protoField(name, number.rawValue)
    }

    mutating func protoField(_ name: StaticString, _ flag: Bool) {
        if flag { field(name, true) }
    }

    /// Writes a list of etcd's `KeyValue`.
    mutating func protoField(_ name: StaticString, keyValues items: [RangePage.Item], _ level: Level) {
        guard !items.isEmpty else { return }
        array(name, items) { json, item in json.writeKeyValue(item, level) }
    }

    /// Writes etcd's `KeyValue`.
    mutating func writeKeyValue(_ item: RangePage.Item, _ level: Level) {
        let hasValue = !item.value.isEmpty
        beginKeyValue(item.key.span, version: item.version, item.metadata, level, hasValue: hasValue)
        if hasValue { appendBase64(item.value.span) }
        endKeyValue(hasValue: hasValue)
    }

    /// Writes a `KeyValue` up to the Base64 of its value, which the caller appends before ``endKeyValue(hasValue:)``.
    ///
    /// - Parameter metadata: nil for a deleted key.
    mutating func beginKeyValue(
        _ key: Span<UInt8>, version: LogIndex, _ metadata: KeyMetadata?, _ level: Level, hasValue: Bool
    ) {
        beginObject()
        field("key", base64: key)
        if let metadata { protoField("create_revision", metadata.created) }
        protoField("mod_revision", version)
        if let metadata { protoField("version", metadata.etcdVersion(at: level)) }
        if case .withLease(let etcdID) = metadata?.expiration { field("lease", quoted: Int64(bitPattern: etcdID)) }
        if hasValue { beginString("value") }
    }

    mutating func endKeyValue(hasValue: Bool) {
        if hasValue { endString() }
        endObject()
    }
}

extension KeyMetadata {
    /// The number that a comparison of etcd's `version` tests at this level.
    func etcdVersion(at level: Level) -> UInt64 { level >= .safeDefaults ? etcdVersion : writes }
}
