import NIOCore
import VikWire

/// The `header` of every response.
struct EtcdHeader {
    private var cluster: UInt64 = 0
    private var member: UInt64 = 0
    private var term: Term = 0
    var revision: LogIndex = 0

    init() {}

    init(_ status: NodeStatus, revision: LogIndex) {
        (cluster, member, term) = (status.clusterToken, status.memberID.rawValue, status.term)
        self.revision = revision
    }

    /// Begins a message with this header.
    func open(_ bytes: inout ByteBuffer) {
        bytes.writeStaticString(#"{"header":{"cluster_id":""#)
        bytes.writeDigits(cluster)
        bytes.writeStaticString("\"")
        bytes.writeProtoField("member_id", member)
        bytes.writeProtoField("revision", revision)
        bytes.writeProtoField("raft_term", term)
        bytes.writeStaticString("}")
    }
}

/// The JSON form of protocol buffers leaves out zero, false and empty fields, and clients test for their presence.
/// Each field is written with a leading comma.
extension ByteBuffer {
    mutating func writeProtoField(_ name: StaticString, _ number: UInt64) {
        guard number != 0 else { return }
        writeProtoName(name)
        writeStaticString("\"")
        writeDigits(number)
        writeStaticString("\"")
    }

    mutating func writeProtoField(_ name: StaticString, _ number: some WireInteger<UInt64>) {
        writeProtoField(name, number.rawValue)
    }

    mutating func writeProtoField(_ name: StaticString, _ flag: Bool) {
        guard flag else { return }
        writeProtoName(name)
        writeStaticString("true")
    }

    mutating func writeProtoName(_ name: StaticString) {
        writeStaticString(",\"")
        writeStaticString(name)
        writeStaticString("\":")
    }

    /// Writes nothing if there are no elements.
    mutating func writeProtoList<Element, Failure>(
        _ name: StaticString, _ elements: [Element], _ write: (Element, inout ByteBuffer) throws(Failure) -> Void
    ) throws(Failure) {
        guard !elements.isEmpty else { return }
        writeProtoName(name)
        for (position, element) in elements.enumerated() {
            writeStaticString(position == 0 ? "[" : ",")
            try write(element, &self)
        }
        writeStaticString("]")
    }

    /// etcd's `KeyValue`.
    mutating func writeKeyValue(_ item: RangePage.Item) {
        beginKeyValue(item.key.span, version: item.version, item.metadata, hasValue: !item.value.isEmpty)
        Base64.encode(item.value.span, into: &self)
        writeStaticString(item.value.isEmpty ? "}" : "\"}")
    }

    /// Writes a `KeyValue` up to the Base64 of its value.
    ///
    /// - Parameter metadata: nil for a deleted key.
    mutating func beginKeyValue(_ key: Span<UInt8>, version: LogIndex, _ metadata: KeyMetadata?, hasValue: Bool) {
        writeStaticString(#"{"key":""#)
        Base64.encode(key, into: &self)
        writeStaticString("\"")
        writeProtoField("create_revision", metadata?.created ?? 0)
        writeProtoField("mod_revision", version)
        writeProtoField("version", metadata?.writes ?? 0)
        if case .withLease(let lease) = metadata?.expiration {
            writeString(#","lease":"\#(Int64(bitPattern: lease))""#)
        }
        if hasValue { writeStaticString(#","value":""#) }
    }

    /// Unlike `String(number)`, this allocates nothing for ids of more than 15 digits.
    fileprivate mutating func writeDigits(_ number: UInt64) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 20) { digits in
            var (rest, start) = (number, digits.count)
            repeat {
                start -= 1
                digits[start] = UInt8(ascii: "0") + UInt8(rest % 10)
                rest /= 10
            } while rest > 0
            _ = writeBytes(UnsafeRawBufferPointer(UnsafeMutableBufferPointer(rebasing: digits[start...])))
        }
    }
}
