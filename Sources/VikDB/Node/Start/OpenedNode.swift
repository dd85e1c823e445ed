import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// A node's log and engine, opened and reconciled. Opening always runs recovery; there is no separate recovery step.
package struct OpenedNode {
    package let log: LogStore
    package let engine: Engine
    package let state: RestoredState
    /// Measures the free space of both directories.
    let fileSystem: any FileSystem
    let directories: [String]
    let checkRecord: CheckRecord?
    /// The contents of the ``UsedAddressesFile``.
    package let usedAddresses: String
    /// Whether the log goes back to the founding of the cluster, and no entry that the tables hold writes a key.
    let startedUnused: Bool

    /// Opens `logDirectory` and `tableDirectory`.
    ///
    /// - Parameter onDrop: called for a last record of the log or the manifest that is dropped (invariant 16).
    /// - Throws: `StorageError.corrupt` with file and offset for damage, `.incompatible` if the two directories do not
    ///   belong together.
    package static func open(
        logDirectory: String, tableDirectory: String, fileSystem: any FileSystem, logOptions: LogOptions,
        engineOptions: EngineOptions, onDrop: (FileDamage) -> Void = { _ in }
    ) throws(StorageError) -> OpenedNode {
        try requireOrder(logDirectory, tableDirectory, fileSystem)
        let engine = try Engine.open(directory: tableDirectory, fileSystem: fileSystem, options: engineOptions)
        if let damage = engine.droppedRecord { onDrop(damage) }
        let (log, opened) = try LogStore.open(
            directory: logDirectory, fileSystem: fileSystem, options: logOptions, onDrop: onDrop)
        var state = RestoredState()
        state.hardState = opened.hardState

        let flushed = engine.flushed
        let agreement = try StoreAgreement(
            opened, flushed: flushed, installed: engine.installedIndex, logDirectory: logDirectory,
            tableDirectory: tableDirectory)
        switch agreement {
        case .tablesReplacedTheLog:
            try log.reset(toFollow: flushed.index, term: flushed.term)
            state.baseIndex = flushed.index
            state.baseTerm = flushed.term
            state.lastIndex = flushed.index
        case .logFollowsTheTables:
            state.baseIndex = opened.firstIndex - 1
            state.baseTerm = opened.baseTerm
            state.lastIndex = opened.lastIndex
            state.termRuns = opened.termRuns
        }
        state.hardState.commit = max(state.hardState.commit, flushed.index)

        if let stored = try storedConfiguration(of: engine, path: tableDirectory) {
            state.configurations.append(stored)
        }
        let newestStored = state.configurations.last?.index ?? 0
        for entry in agreement == .tablesReplacedTheLog ? [] : opened.configurations where entry.index > newestStored {
            state.configurations.append(
                IndexedConfiguration(
                    index: entry.index, configuration: try decode(entry.payload, path: logDirectory)))
        }
        return OpenedNode(
            log: log, engine: engine, state: state, fileSystem: fileSystem,
            directories: [logDirectory, tableDirectory], checkRecord: CheckRecord.read(in: logDirectory, fileSystem),
            usedAddresses: UsedAddressesFile(in: logDirectory, fileSystem).read(),
            startedUnused: state.baseIndex == 0 && !hasWrites(log, through: flushed.index))
    }

    /// Whether tokens are enforced once the whole log is applied. That reads what the tables lack.
    ///
    /// - Parameter hasRootToken: with one, a cluster that has never been used begins to enforce them (invariant 59).
    package func willEnforceTokens(hasRootToken: Bool) throws(StorageError) -> Bool {
        var mode: TokenMode = engine.stateMachine.tokens.policy.mode
        var isUnused: Bool = startedUnused && engine.stateMachine.tokens.version == 0
        var next: LogIndex = engine.flushed.index + 1
        while next <= state.lastIndex {
            let entries: [Entry] = try log.read(from: next, through: state.lastIndex, maxBytes: 1 << 20)
            for entry in entries {
                if [.command, .transaction, .token].contains(entry.kind) { isUnused = false }
                if entry.kind == .token, case .setMode(let new)? = try? TokenCommand(from: entry.payload) { mode = new }
            }
            next = (entries.last?.index ?? state.lastIndex) + 1
        }
        return mode == .enforce || (hasRootToken && isUnused)
    }

    /// Also true if the log cannot be read.
    private static func hasWrites(_ log: LogStore, through end: LogIndex) -> Bool {
        var next: LogIndex = 1
        while next <= end {
            let entries: [Entry] = (try? log.read(from: next, through: end, maxBytes: 4 << 10)) ?? []
            guard let last = entries.last, !entries.contains(where: { $0.kind == .command || $0.kind == .transaction })
            else { return true }
            next = last.index + 1
        }
        return false
    }

    /// The log and the engine ignore each other's files. A store with swapped directories would therefore look new, and
    /// would forget its votes and everything that it acknowledged.
    private static func requireOrder(
        _ logDirectory: String, _ tableDirectory: String, _ fileSystem: any FileSystem
    ) throws(StorageError) {
        func holds(_ path: String) throws(StorageError) -> (log: Bool, tables: Bool) {
            guard try fileSystem.exists(path) else { return (false, false) }
            let log = try LogDirectory(path, fileSystem)
            return (log.hasHardState || !log.segments.isEmpty, try !DirectoryListing(path, fileSystem).files.isEmpty)
        }
        let first = try holds(logDirectory)
        let second = try holds(tableDirectory)
        guard first == (false, true) || second == (true, false) else { return }
        throw .incompatible(
            path: logDirectory,
            reason: "holds the tables, or \(tableDirectory) holds the log: -wal-path and -sstable-dir "
                + "are swapped")
    }

    /// The configuration in the tables after a snapshot was installed. There always is one.
    static func storedConfiguration(of engine: Engine) throws(StorageError) -> IndexedConfiguration {
        guard let stored = try storedConfiguration(of: engine, path: "the snapshot") else {
            throw .incompatible(path: "the snapshot", reason: "it has no cluster configuration")
        }
        return stored
    }

    private static func storedConfiguration(
        of engine: Engine, path: String
    ) throws(StorageError) -> IndexedConfiguration? {
        guard let stored = try engine.view().storedConfiguration() else { return nil }
        return IndexedConfiguration(
            index: stored.version, configuration: try decode(ByteBuffer(bytes: stored.bytes), path: path))
    }
}

private func decode(_ payload: ByteBuffer, path: String) throws(StorageError) -> Configuration {
    do {
        return try Configuration(from: payload)
    } catch {
        throw .incompatible(path: path, reason: "its configuration entry cannot be read: \(error)")
    }
}

/// How a log and the tables next to it fit together after a restart (invariant 18).
///
/// The tables hold all committed entries up to `flushed`, and each of them was durable in the log first. So the log
/// must reach that far, and have the same entry there. The one exception is a crash after a snapshot had replaced the
/// tables and before the log was reset. Any other log has lost acknowledged entries.
package enum StoreAgreement {
    case logFollowsTheTables
    /// A snapshot was installed, and the log must be reset.
    case tablesReplacedTheLog

    /// - Parameters:
    ///   - flushed: the last entry that the tables hold.
    ///   - installed: the index of the last snapshot that was installed; 0 if there was none.
    package init(
        _ log: OpenedLog, flushed: FlushedPosition, installed: LogIndex, logDirectory: String,
        tableDirectory: String
    ) throws(StorageError) {
        guard log.hardState.term >= flushed.term else {
            throw .corrupt(
                path: logDirectory, offset: 0,
                reason: "its hard state is at term \(log.hardState.term), but the tables in \(tableDirectory) are at "
                    + "term \(flushed.term)")
        }
        if log.term(at: flushed.index) != flushed.term, flushed.index >= log.firstIndex - 1 {
            guard installed == flushed.index, flushed.index > 0 else {
                throw .corrupt(
                    path: logDirectory, offset: 0,
                    reason: "the log ends with entry \(log.lastIndex) or disagrees at entry \(flushed.index) with the "
                        + "tables in \(tableDirectory), which hold everything up to there: it has lost entries")
            }
            self = .tablesReplacedTheLog
            return
        }
        guard log.firstIndex <= flushed.index + 1 else {
            throw .incompatible(
                path: tableDirectory,
                reason: "its tables end at entry \(flushed.index), but the log in \(logDirectory) starts at entry "
                    + "\(log.firstIndex): the two directories do not belong together")
        }
        if let lastTerm = log.termRuns.last?.term, lastTerm > log.hardState.term {
            throw .corrupt(
                path: logDirectory, offset: 0,
                reason: "its hard state is at term \(log.hardState.term), but its log reaches term \(lastTerm), so the "
                    + "file hard-state is an older copy")
        }
        self = .logFollowsTheTables
    }
}

extension OpenedLog {
    /// The term of the entry at `index`; nil if the log does not have it.
    fileprivate func term(at index: LogIndex) -> Term? {
        if index == firstIndex - 1 { return baseTerm }
        guard index >= firstIndex, index <= lastIndex else { return nil }
        return termRuns.last { $0.firstIndex <= index }?.term
    }
}
