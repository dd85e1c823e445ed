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
    package var served: UInt64
    /// An item expires only if its deadline is still the one listed here.
    package var due: [Deadline]

    package init(served: UInt64, due: [Deadline] = []) {
        self.served = served
        self.due = due
    }

    package func encoded() -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.writeMultipleIntegers(served, UInt16(due.count))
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
        self.init(served: served)
        for _ in 0..<count {
            guard let length: UInt16 = body.readInteger(), let bytes = body.readBytes(length: Int(length)) else {
                throw .truncated("deadline")
            }
            guard let deadline = Deadline(bytes) else { throw .invalid("a malformed deadline") }
            due.append(deadline)
        }
        guard body.readableBytes == 0 else { throw .invalid("bytes after the last deadline") }
    }
}

/// When a key or a lease expires, on the cluster's clock.
package struct Deadline: Hashable, Sendable {
    package enum Subject: Hashable, Sendable {
        case key([UInt8])
        case lease(LogIndex)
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
    package static let idempotencyKind = Kind.idempotencyKeys.rawValue

    /// Milliseconds.
    package var time: UInt64
    package var subject: Subject

    package init(_ time: UInt64, _ subject: Subject) {
        self.time = time
        self.subject = subject
    }

    /// The encoding: time (8), kind (1: key, 2: lease, 3: idempotency keys), then the key or the lease id (8). Encoded
    /// deadlines sort by time.
    package var bytes: [UInt8] {
        let time = withUnsafeBytes(of: time.bigEndian) { Array($0) }
        return switch subject {
        case .key(let key): time + [Kind.key.rawValue] + key
        case .lease(let lease): time + [Kind.lease.rawValue] + withUnsafeBytes(of: lease.bigEndian) { Array($0) }
        case .idempotencyKeys: time + [Kind.idempotencyKeys.rawValue]
        }
    }

    /// Returns nil if `bytes` is not a valid encoding.
    package init?(_ bytes: some Collection<UInt8>) {
        var buffer = ByteBuffer(bytes: bytes)
        guard let (time, kind) = buffer.readMultipleIntegers(as: (UInt64, UInt8).self), time <= 2 * WireLimits.maxTime
        else { return nil }
        switch Kind(rawValue: kind) {
        case .key:
            guard 1...WireLimits.maxKeyBytes ~= buffer.readableBytes else { return nil }
            self.init(time, .key(Array(buffer.readableBytesView)))
        case .lease:
            guard buffer.readableBytes == 8, let lease: LogIndex = buffer.readInteger(),
                1...WireLimits.maxIndex ~= lease
            else { return nil }
            self.init(time, .lease(lease))
        case .idempotencyKeys:
            guard buffer.readableBytes == 0 else { return nil }
            self.init(time, .idempotencyKeys)
        case nil: return nil
        }
    }
}
