import NIOCore

/// A transaction that does what a ``Command`` does, if its conditions hold. The values go from the command straight
/// into the payload.
struct CommandTransaction {
    /// Its ``Transaction/outline``, given that no condition compares a value.
    let withoutValues: Transaction
    private let command: ByteBuffer
    private let lifetime: Lifetime

    /// - Parameter lifetime: of the keys that the command puts.
    init(_ command: ByteBuffer, if conditions: [Transaction.Condition], _ lifetime: Lifetime, isBlind: Bool) {
        var transaction = Transaction(conditions: conditions, then: [])
        transaction.isBlind = isBlind
        transaction.then.reserveCapacity(Command.operationCount(of: command))
        Command.forEachOperation(inValid: command) { key, value in
            let key = [UInt8](key)
            transaction.then.append(value == nil ? .delete(key: key) : .put(key: key, value: [], lifetime))
        }
        withoutValues = transaction
        self.command = command
        self.lifetime = lifetime
    }

    var encodedBytes: Int {
        let lifetimes: Int = lifetime == .unlimited ? 0 : withoutValues.then.count { !$0.traits.isDelete }
        return withoutValues.headBytes + command.readableBytes - Command.headerBytes + lifetimes * Lifetime.byteCount
    }

    func write(into buffer: inout ByteBuffer) {
        withoutValues.writeHead(into: &buffer)
        Command.forEachOperation(inValid: command) { key, value in
            guard let value else { return Command.writeDelete(key: key.bytes, into: &buffer) }
            Transaction.writePut(key: key, value: value, lifetime, into: &buffer)
        }
    }
}
