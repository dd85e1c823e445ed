import NIOCore

/// The payload of an entry of kind ``EntryKind/clock``. It advances the cluster's clock and expires the items that are
/// due.
///
/// The clock only counts time during which a leader was able to serve, so neither a wall clock change nor a loss of
/// quorum can expire anything.
///
///     offset size
///     0      8    how long this term's leader has been able to serve, in milliseconds
///     8      2    number of deadlines (0...1000), then for each:
///     0      2    length of the deadline
///     2      …    see ``Deadline/bytes``
package struct ClockEntry: Equatable, Sendable {
    package var served: ClusterDuration
    /// An item expires only if its deadline is still the one listed here.
    package var due: [Deadline]

    package init(served: ClusterDuration, due: [Deadline] = []) {
        self.served = served
        self.due = due
    }

    package func encoded() -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.writeMultipleIntegers(served.milliseconds, UInt16(due.count))
        for deadline in due {
            let bytes = deadline.bytes
            buffer.writeInteger(UInt16(bytes.count))
            buffer.writeBytes(bytes)
        }
        return buffer
    }

    package init(from payload: ByteBuffer) throws(WireError) {
        var body = payload
        guard let (served, count) = body.readMultipleIntegers(as: (UInt64, UInt16).self) else {
            throw .truncated("clock entry")
        }
        guard served <= WireLimits.maxTime else {
            throw .tooLarge(field: "time served", value: served, limit: WireLimits.maxTime)
        }
        guard count <= WireLimits.maxOperationsPerCommand else {
            throw .tooLarge(
                field: "deadlines", value: UInt64(count), limit: UInt64(WireLimits.maxOperationsPerCommand))
        }
        self.init(served: .milliseconds(served))
        due.reserveCapacity(Int(count))
        for _ in 0..<count {
            guard let length: UInt16 = body.readInteger(), let bytes = body.readSlice(length: Int(length)) else {
                throw .truncated("deadline")
            }
            guard let deadline = bytes.withUnsafeReadableBytes({ Deadline($0) }) else {
                throw .invalid("a malformed deadline")
            }
            due.append(deadline)
        }
        guard body.readableBytes == 0 else { throw .invalid("bytes after the last deadline") }
    }
}

/// When a key or a lease expires, on the cluster's clock.
package struct Deadline: Hashable, Sendable {
    package enum Subject: Hashable, Sendable {
        case key([UInt8])
        case lease(LeaseID)
        /// The oldest idempotency keys that the cluster remembers.
        case idempotencyKeys
    }

    private enum Kind: UInt8 {
        case key = 1
        case lease = 2
        case idempotencyKeys = 3
    }

    /// Time and kind.
    package static let headerBytes = 9

    package var time: ClusterTime
    package var subject: Subject

    package init(_ time: ClusterTime, _ subject: Subject) {
        self.time = time
        self.subject = subject
    }

    /// The encoding: time (8), kind (1: key, 2: lease, 3: idempotency keys), then the key or the lease id (8). Encoded
    /// deadlines sort by time.
    package var bytes: [UInt8] { bytes(after: []) }

    /// The encoding behind `prefix`, in one allocation, because a million may expire at once.
    package func bytes(after prefix: [UInt8]) -> [UInt8] {
        var bytes: [UInt8] = []
        func append(_ number: UInt64) { withUnsafeBytes(of: number.bigEndian) { bytes.append(contentsOf: $0) } }
        func begin(_ kind: Kind, then count: Int) {
            bytes.reserveCapacity(prefix.count + Self.headerBytes + count)
            bytes.append(contentsOf: prefix)
            append(time.rawValue)
            bytes.append(kind.rawValue)
        }
        switch subject {
        case .key(let key):
            begin(.key, then: key.count)
            bytes.append(contentsOf: key)
        case .lease(let lease):
            begin(.lease, then: 8)
            append(lease.rawValue)
        case .idempotencyKeys: begin(.idempotencyKeys, then: 0)
        }
        return bytes
    }

    /// Returns nil if `bytes` is not a valid encoding.
    package init?(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count >= Self.headerBytes else { return nil }
        let time = ClusterTime(rawValue: bytes.loadUnaligned(as: UInt64.self).bigEndian)
        let rest = UnsafeRawBufferPointer(rebasing: bytes[Self.headerBytes...])
        guard time <= .latestDeadline else { return nil }
        switch Kind(rawValue: bytes[Self.headerBytes - 1]) {
        case .key where 1...WireLimits.maxKeyBytes ~= rest.count: self.init(time, .key([UInt8](rest)))
        case .lease where rest.count == 8:
            let lease = LeaseID(rawValue: rest.loadUnaligned(as: UInt64.self).bigEndian)
            guard lease.isValid else { return nil }
            self.init(time, .lease(lease))
        case .idempotencyKeys where rest.isEmpty: self.init(time, .idempotencyKeys)
        default: return nil
        }
    }
}
