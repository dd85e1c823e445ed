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

    private var catalog: ArchiveCatalog
    private let storage: any ArchiveStorage
    private let scratch: () -> any FileSystem
    private let options: EngineOptions
    private let report: (Report) -> Void

    /// - Parameter scratch: returns an empty file system for a temporary copy of the state.
    package init(
        _ catalog: ArchiveCatalog, in storage: any ArchiveStorage, options: EngineOptions = ReplayedState.engineOptions,
        scratch: @escaping () -> any FileSystem, report: @escaping (Report) -> Void
    ) {
        (self.catalog, self.storage, self.scratch, self.options, self.report) = (
            catalog, storage, scratch, options, report
        )
    }

    // MARK: Restoring

    /// - Parameter point: nil for the newest state of which the archive has any part.
    /// - Throws: ``ArchiveError/unreachable(_:)`` rather than return another state.
    package mutating func state(at point: HistoryPoint?) throws(ArchiveError) -> ReplayedState {
        var target: LogIndex? =
            if case .index(let index)? = point { index } else { point == nil ? catalog.lastIndex : nil }
        var state: ReplayedState?
        var unreadable: ArchiveError?
        while true {
            do throws(ArchiveError) {
                if case .time(let time)? = point, target == nil {
                    target = try ArchiveTimeline.index(at: time, in: catalog, storage)
                }
                let index = target!
                let period = try catalog.period(containing: index)
                if state == nil { state = try load(period.backups.last { $0.last.index <= index }!) }
                try advance(state!, through: index, in: period)
                return state!
            } catch {
                // The state may well be there, so advising an older one would lose writes.
                if case .unreachable = error, let unreadable { throw .storage("\(unreadable); try again") }
                guard let file = error.file else { throw error }
                if case .unreadable = error { unreadable = error }
                report(.skipped(error))
                catalog.remove(file)
            }
        }
    }

    private func load(_ backup: ArchiveFile) throws(ArchiveError) -> ReplayedState {
        try ReplayedState(backup, in: storage, scratch: scratch(), options: options) { report(.loading(bytes: $0)) }
    }

    /// - Returns: the files that were read.
    @discardableResult
    private func advance(_ state: ReplayedState, through index: LogIndex, in period: ArchiveCatalog.Period)
        throws(ArchiveError) -> [ArchiveFile]
    {
        let start = state.last.index
        guard start < index else { return [] }
        let rest = period.runs.drop { $0.last.index <= start }
        let files = Array(rest.prefix(rest.prefix { $0.last.index < index }.count + 1))
        storage.prefetch(files.map(\.path))
        for file in files {
            try state.apply(try storage.run(in: file), through: index)
            report(.replaying(done: state.last.index - start, total: index - start))
        }
        return files
    }

    // MARK: Verifying

    /// Reads every file, and replays the entries between any two backups of a period.
    package func verify() throws(ArchiveError) -> Verdict {
        var (verdict, unread) = (Verdict(), Set(catalog.files))
        func attempt(_ body: () throws(ArchiveError) -> Void) throws(ArchiveError) -> Bool {
            do throws(ArchiveError) {
                try body()
                return true
            } catch {
                switch error {
                case .missing(let file):
                    unread.remove(file)
                    // An archiver deletes expired backups first, so the archive then begins with a later one.
                    let first = try storage.catalog(of: catalog.cluster).periods.first?.first ?? 0
                    if file.last.index <= first {
                        unread = unread.filter { $0.last.index > first }
                        return false
                    }
                case .damaged(let file, _), .unreadable(let file, _): unread.remove(file)
                case .unreachable: break
                case .storage, .wrongBytes, .cluster, .scratch, .diverged: throw error
                }
                verdict.problems.append("\(error)")
                return false
            }
        }
        for period in catalog.periods {
            var state: ReplayedState?
            for backup in period.backups.map(Optional.some) + [nil] {
                let isReplayed = try attempt { () throws(ArchiveError) in
                    guard let state else { return }
                    unread.subtract(try advance(state, through: backup?.last.index ?? period.last.index, in: period))
                }
                guard let backup else { break }
                // Only one copy of the state exists at a time.
                let replayed = isReplayed ? try state?.stateHash() : nil
                state = nil
                _ = try attempt { () throws(ArchiveError) in state = try load(backup) }
                unread.remove(backup)
                guard let replayed, let hash = try state?.stateHash() else { continue }
                if hash == replayed {
                    verdict.matchedBackups += 1
                } else {
                    verdict.problems.append("\(backup.path) differs from the replay of the entries before it")
                }
            }
        }
        let others = catalog.files.filter(unread.contains)
        storage.prefetch(others.map(\.path))
        for (done, file) in others.enumerated() where unread.contains(file) {
            report(.checking(done: done, total: others.count))
            _ = try attempt { () throws(ArchiveError) in _ = try storage.run(in: file) }
        }
        _ = try attempt { () throws(ArchiveError) in _ = try catalog.period(containing: catalog.lastIndex) }
        return verdict
    }
}
