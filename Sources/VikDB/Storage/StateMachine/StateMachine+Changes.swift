import NIOCore
import VikPlatform
import VikWire

/// What watchers learn about applied entries. Safe on any thread.
extension StateMachine {
    /// The changes that an applied entry made to user keys.
    ///
    /// - Parameter view: a view at the entry's index, or at a later one while the log still has the entry.
    /// - Returns: nil if the record of its effects was trimmed.
    package func changes(of entry: Entry, _ view: EngineView) throws(StorageError) -> [Change]? {
        switch entry.kind {
        case .noOp, .configuration, .cleanup, .token, .history, .archive: return []
        case .command:
            return try decode(entry) { () throws(WireError) in try Command.changes(in: entry.payload, at: entry.index) }
        case .transaction, .clock, .lease: break
        }
        let stored: StoredValue?
        do throws(StorageError) {
            stored = try view.effects(of: entry.index)
        } catch {
            throw unreadable(entry, .invalid("\(error)"))
        }
        var effects: TransactionEffects?
        if let stored {
            guard stored.bytes != TransactionEffects.trimmed else { return nil }
            effects = stored.bytes.withUnsafeBytes { TransactionEffects($0) }
            guard effects != nil else { throw unreadable(entry, .invalid("the record of its effects is damaged")) }
        }
        guard entry.kind == .transaction else { return effects?.ends ?? [] }
        return try decode(entry) { () throws(WireError) in
            try (effects ?? TransactionEffects()).changes(ofTransaction: entry.payload, at: entry.index)
        }
    }
}
