import Synchronization
import VikPlatform
import VikWire

/// The engine's token records in memory, so that checking a request reads no table. It changes before the entry becomes
/// visible, so it is never older than any view (invariant 44). Thread-safe.
package final class TokenRegistry: Sendable {
    private let table = Mutex(TokenTable())
    private let newestVersion = Atomic<LogIndex>(0)
    package let usage = TokenUsage()

    package init() {}

    /// The ``/VikWire/TokenPolicy/version``, without a lock.
    package var version: LogIndex { newestVersion.load(ordering: .acquiring) }
    package var policy: TokenPolicy { table.withLock { $0.policy } }
    package var current: TokenTable { table.withLock(\.self) }
    package var count: Int { table.withLock { $0.count } }

    package var hasPermanentAdmin: Bool { table.withLock { $0.hasPermanentAdmin } }

    /// The tokens that a command removes.
    func removed(by command: TokenCommand) -> [Token] {
        table.withLock { table in
            if case .delete(let name) = command { table[name].map { [$0] } ?? [] } else { table.displaced(by: command) }
        }
    }

    package func token(named name: String) -> Token? { table.withLock { $0[name] } }
    package func name(of id: TokenID) -> String? { table.withLock { $0.name(of: id) } }

    /// Whether a request with this stamp would still be allowed.
    package func honors(_ stamp: AuthorizationStamp) -> Bool {
        stamp.version >= version || table.withLock { $0.honors(stamp) }
    }

    package func apply(_ command: TokenCommand, at index: LogIndex, level: Level) -> TokenOutcome {
        table.withLock { table in
            defer { newestVersion.store(index, ordering: .releasing) }
            let before = command.name.flatMap { table[$0] }
            for expired in table.displaced(by: command) { usage.keep([], of: expired.id) }
            let outcome = table.apply(command, at: index, level: level)
            if let before { usage.keep(table[before.name]?.secrets ?? [], of: before.id) }
            return outcome
        }
    }

    func replace(with new: TokenTable) {
        table.withLock { table in
            table = new
            newestVersion.store(new.policy.version, ordering: .releasing)
        }
    }
}
