import NIOCore
import VikWire

// Payloads made piece by piece, which is how release 0.11.0 made them. `Write.sealed` must give the same bytes.

extension Proposal {
    /// The payload may be invalid.
    package init(_ kind: EntryKind, _ payload: ByteBuffer) {
        self = (try? Proposal(decoding: payload, as: kind)) ?? .noOp
        self.kind = kind
        self.payload = payload
    }

    package init(_ transaction: Transaction, reads: TransactionReads? = nil) {
        self.init(.transaction, transaction.encoded())
        self.reads = reads
    }
}

extension ForwardedWrite {
    package init(
        id: UInt64, kind: EntryKind, payload: ByteBuffer, reads: TransactionReads? = nil,
        stamp: AuthorizationStamp = .none
    ) {
        var proposal = Proposal(kind, payload)
        proposal.reads = reads
        proposal.stamp = stamp
        self.init(id: id, proposal)
    }
}

extension Transaction {
    /// A transaction that does what `command` does if all conditions hold.
    package init(if conditions: [Condition], _ command: ByteBuffer, _ lifetime: Lifetime = .unlimited) {
        self.init(conditions: conditions, then: [])
        Command.forEachOperation(inValid: command) { key, value in
            then.append(value.map { .put(key: Array(key), value: Array($0), lifetime) } ?? .delete(key: Array(key)))
        }
    }

    /// A transaction that is exactly equivalent to `command`.
    package static func encoded(_ command: ByteBuffer) -> ByteBuffer {
        var transaction = Transaction(if: [], command)
        transaction.isBlind = true
        return transaction.encoded()
    }
}

extension IdempotencyKey {
    /// Returns the payload prefixed with this key.
    package func marking(_ payload: ByteBuffer) -> ByteBuffer {
        var marked = ByteBuffer()
        write(into: &marked)
        marked.writeImmutableBuffer(payload)
        return marked
    }
}

extension Principal {
    /// Returns the payload prefixed with this principal.
    package func marking(_ payload: ByteBuffer) -> ByteBuffer {
        var marked = ByteBuffer()
        write(into: &marked)
        marked.writeImmutableBuffer(payload)
        return marked
    }
}
