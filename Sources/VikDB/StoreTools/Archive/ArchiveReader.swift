import VikPlatform
import VikStorage
import VikWire

/// Rebuilds the states of one cluster from its files in an archive. Calls block.
package struct ArchiveReader {
    package enum Report: Equatable {
        case loading(bytes: UInt64)
        case replaying(done: Int, total: Int)
        case checking(done: Int, total: Int)
        /// The file is left out. Others may make up for it.
        case skipped(ArchiveError)
    }

    /// The result of ``verify()``.
    package struct Verdict {
        package var problems: [String] = []
        /// The backups whose state is equal to the replay that leads to them.
        package var matchedBackups: Int = 0
    }

    private static let comparedFiles = 4

    package private(set) var catalog: ArchiveCatalog
    private let storage: any ArchiveStorage
    private let scratch: () -> any FileSystem
    private let options: EngineOptions
    private let report: (Report) -> Void

    /// - Parameter scratch: returns an empty file system for a temporary copy of the state.
    package init(
        _ catalog: ArchiveCatalog, in storage: any ArchiveStorage, options: EngineOptions = ReplayedState.engineOptions,
        scratch: @escaping () -> any FileSystem, report: @escaping (Report) -> Void
    ) {
        self.catalog = catalog
        self.storage = storage
        self.scratch = scratch
        self.options = options
        self.report = report
    }

    /// The entries of the last few files that begin before `index`, file by file. One file alone may hold nothing but
    /// entries that any history has, such as a leader's first.
    package func recentEntries(through index: LogIndex) throws(ArchiveError) -> [[Entry]] {
        let files = catalog.periods.flatMap(\.runs).filter { $0.previous < index }.suffix(Self.comparedFiles)
        return try files.map { file throws(ArchiveError) in Array(try storage.run(in: file).entries) }
    }

    // MARK: Restoring

    /// - Parameter point: nil for the newest state of which the archive has any part.
    /// - Throws: ``ArchiveError/unreachable(_:)`` rather than return another state.
    package mutating func state(at point: HistoryPoint?) throws(ArchiveError) -> ReplayedState {
        // The index and the state are kept across attempts. Each attempt leaves out one more unusable file.
        var target: LogIndex?
        var state: ReplayedState?
        var readFailure: ArchiveError?
        while true {
            do throws(ArchiveError) {
                let index = if let target { target } else { try self.index(of: point) }
                target = index
                let period = try catalog.period(containing: index)
                let replayed = if let state { state } else { try load(period.newestBackup(through: index)) }
                state = replayed
                try advance(replayed, through: index, in: period)
                return replayed
            } catch {
                // A file that could not be read may well be intact. Advising an older state would then lose writes.
                if case .unreachable = error, let readFailure { throw .storage("\(readFailure); try again") }
                guard let file = error.file else { throw error }
                if case .unreadable = error { readFailure = error }
                report(.skipped(error))
                catalog.remove(file)
            }
        }
    }

    private func index(of point: HistoryPoint?) throws(ArchiveError) -> LogIndex {
        switch point {
        case nil: catalog.lastIndex
        case .index(let index): index
        case .time(let time): try ArchiveTimeline.index(at: time, in: catalog, storage)
        case .withinSecond(let time): try ArchiveTimeline.index(at: time, hasFraction: true, in: catalog, storage)
        }
    }

    private func load(_ backup: ArchiveFile) throws(ArchiveError) -> ReplayedState {
        try ReplayedState(backup, in: storage, scratch: scratch(), options: options) { report(.loading(bytes: $0)) }
    }

    /// Applies the entries of `period` that follow `state`, up to `index`.
    ///
    /// - Returns: the files that were read.
    @discardableResult
    private func advance(_ state: ReplayedState, through index: LogIndex, in period: ArchiveCatalog.Period)
        throws(ArchiveError) -> [ArchiveFile]
    {
        let start = state.last.index
        guard start < index else { return [] }
        let files = period.runs(after: start, through: index)
        storage.prefetch(files.map(\.path))
        for file in files {
            try state.apply(try storage.run(in: file), through: index)
            report(.replaying(done: state.last.index - start, total: index - start))
        }
        return files
    }

    /// Brings `later` to the newest state in this catalog, as far as its files can be read. Unusable ones are reported.
    package func readNewestTokens(into later: inout LaterTokens) throws(ArchiveError) {
        for file in catalog.files.reversed() where file.isBackup && file.last.index > later.index {
            if let tokens = try tokens(in: file) { later = LaterTokens(tokens, at: file.last.index) }
        }
        let runs: [ArchiveFile] = catalog.files.filter { !$0.isBackup && $0.last.index > later.index }
        storage.prefetch(runs.map(\.path))
        for (done, file) in runs.enumerated() where file.last.index > later.index {
            report(.checking(done: done, total: runs.count))
            try skippingIfUnusable { () throws(ArchiveError) in
                for entry in try storage.run(in: file).entries where entry.index > later.index {
                    guard (try? later.apply(entry)) != nil else {
                        throw .damaged(file, "entry \(entry.index) may need a newer vikdb")
                    }
                }
            }
        }
        if later.index < catalog.lastIndex { later.isComplete = false }
    }

    /// The tokens of the oldest backup that can be read.
    package func oldestTokens() throws(ArchiveError) -> LaterTokens? {
        for file in catalog.files where file.isBackup {
            if let tokens = try tokens(in: file) { return LaterTokens(tokens, at: file.last.index) }
        }
        return nil
    }

    /// Nil if the backup is unusable, which is reported.
    private func tokens(in backup: ArchiveFile) throws(ArchiveError) -> TokenTable? {
        var tokens: TokenTable?
        try skippingIfUnusable { () throws(ArchiveError) in
            try storage.withBackup(in: backup) { reader throws(BackupError) in
                while reader.keyCount == 0, try reader.next() != nil {}
                tokens = reader.tokens
            }
        }
        return tokens
    }

    private func skippingIfUnusable(_ read: () throws(ArchiveError) -> Void) throws(ArchiveError) {
        do throws(ArchiveError) {
            try read()
        } catch {
            guard error.file != nil else { throw error }
            report(.skipped(error))
        }
    }

    // MARK: Verifying

    /// What ``verify()`` has found so far, and what it has yet to read.
    private struct Verification {
        var verdict = Verdict()
        var unread: Set<ArchiveFile>
    }

    /// Reads every file, and replays the entries between any two backups of a period.
    package func verify() throws(ArchiveError) -> Verdict {
        var verification = Verification(unread: Set(catalog.files))
        for period in catalog.periods { try replay(period, &verification) }
        try readRemainingRuns(&verification)
        // It is a problem too if the newest state follows a gap.
        _ = try attempt(&verification) { () throws(ArchiveError) in try catalog.period(containing: catalog.lastIndex) }
        return verification.verdict
    }

    /// Loads each backup of the period, replays the entries up to the next one, and compares the two states.
    private func replay(_ period: ArchiveCatalog.Period, _ verification: inout Verification) throws(ArchiveError) {
        var state: ReplayedState?
        for backup in period.backups {
            var replayedHash: UInt64?
            if let state, try replay(state, through: backup.last.index, in: period, &verification) {
                replayedHash = try state.stateHash()
            }
            // Only one copy of the state may take up space at a time.
            state = nil
            state = try attempt(&verification) { () throws(ArchiveError) in try load(backup) }
            verification.unread.remove(backup)
            guard let replayedHash, let backupHash = try state?.stateHash() else { continue }
            if backupHash == replayedHash {
                verification.verdict.matchedBackups += 1
            } else {
                verification.verdict.problems.append("\(backup.path) differs from the replay of the entries before it")
            }
        }
        if let state { _ = try replay(state, through: period.last.index, in: period, &verification) }
    }

    /// - Returns: whether `state` has reached `index`.
    private func replay(
        _ state: ReplayedState, through index: LogIndex, in period: ArchiveCatalog.Period,
        _ verification: inout Verification
    ) throws(ArchiveError) -> Bool {
        let files = try attempt(&verification) { () throws(ArchiveError) in
            try advance(state, through: index, in: period)
        }
        guard let files else { return false }
        verification.unread.subtract(files)
        return true
    }

    /// Reads the files that no replay has read, such as those after a gap and those that others overlap.
    private func readRemainingRuns(_ verification: inout Verification) throws(ArchiveError) {
        let files = catalog.files.filter(verification.unread.contains)
        storage.prefetch(files.map(\.path))
        for (done, file) in files.enumerated() {
            // An earlier attempt may have shown that this file has expired.
            guard verification.unread.contains(file) else { continue }
            report(.checking(done: done, total: files.count))
            _ = try attempt(&verification) { () throws(ArchiveError) in try storage.run(in: file) }
        }
    }

    /// Runs one step of the verification.
    ///
    /// - Returns: nil if the step has failed because of the archive's files. That is recorded as a problem, unless the
    ///   file has just expired.
    /// - Throws: if the verification cannot continue.
    private func attempt<Value>(_ verification: inout Verification, _ step: () throws(ArchiveError) -> Value)
        throws(ArchiveError) -> Value?
    {
        do throws(ArchiveError) {
            return try step()
        } catch {
            switch error {
            case .missing(let file):
                verification.unread.remove(file)
                // An archiver deletes expired backups first, so the archive then begins with a later one.
                let oldestState = try storage.catalog(of: catalog.cluster).periods.first?.first ?? 0
                let hasExpired = file.last.index <= oldestState
                if hasExpired {
                    verification.unread = verification.unread.filter { $0.last.index > oldestState }
                    return nil
                }
            case .damaged(let file, _), .unreadable(let file, _): verification.unread.remove(file)
            case .unreachable: break
            case .storage, .wrongBytes, .cluster, .scratch, .diverged: throw error
            }
            verification.verdict.problems.append("\(error)")
            return nil
        }
    }
}
