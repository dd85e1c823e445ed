import NIOCore
import VikNode
import VikPlatform
import VikStorage
import VikWire

/// Creates the stores of a new cluster from a backup.
package struct BackupRestoration {
    /// A store to create.
    package struct Place: Equatable, Sendable {
        package var logDirectory: String
        package var tableDirectory: String
        /// The replication address of the member; empty for a standalone node.
        package var address: String
        /// If it is empty, the member gets its name at its first start.
        package var nodeName: String = ""

        package init(logDirectory: String, tableDirectory: String, address: String = Member.loneAddress) {
            self.logDirectory = logDirectory
            self.tableDirectory = tableDirectory
            self.address = address
        }
    }

    /// What was restored.
    package struct Outcome: Equatable, Sendable {
        package var keys: UInt64
        package var tokens: [String] = []
        /// The cluster's id, and the index that its log follows.
        package var clusterID: ClusterID
        package var index: LogIndex
    }

    private let places: [Place]
    private let fileSystem: any FileSystem
    private let logOptions: LogOptions
    private let engineOptions: EngineOptions
    private let report: (_ passes: Int, _ bytes: UInt64) -> Void

    /// - Parameter report: called with the number of completed passes over the backup and the bytes read in the current
    ///   pass.
    package init(
        _ places: [Place], fileSystem: any FileSystem, logOptions: LogOptions = LogOptions(),
        engineOptions: EngineOptions = EngineOptions(), report: @escaping (_ passes: Int, _ bytes: UInt64) -> Void
    ) {
        self.places = places
        self.fileSystem = fileSystem
        self.logOptions = logOptions
        self.engineOptions = engineOptions
        self.report = report
    }

    /// Reads the backup once to verify it, before anything is written, and once more for each store. Blocks until
    /// everything is durable.
    ///
    /// If the restore is interrupted, nodes reject to start on the stores, and it can be run again.
    ///
    /// - Parameters:
    ///   - time: the current time.
    ///   - floor: the new cluster's log starts above this index.
    ///   - newest: the highest index that the old cluster is known to have used, if that is beyond the backup.
    ///   - wasArchived: whether the backup comes from an archive, which its state may be too early to show.
    ///   - predecessor: the cluster whose members are to retire; nil for an unrelated id.
    ///   - open: opens the backup from its beginning.
    /// - Throws: ``BackupError``. Damage is found before any directory is touched.
    package func run(
        at time: UnixTime, above floor: LogIndex = 0, after newest: LogIndex = 0, wasArchived: Bool = false,
        succeeding predecessor: ClusterID? = nil,
        using generator: inout some RandomNumberGenerator, opening open: () throws(BackupError) -> BackupReader
    ) throws(BackupError) -> Outcome {
        var backup = try open()
        while try backup.next() != nil { report(0, backup.bytesRead) }
        guard let former = backup.configuration else { preconditionFailure("a whole backup has a configuration") }
        let last = max(backup.offer.index, newest)
        guard let index = Succession.index(after: last, above: floor, at: time, using: &generator) else {
            throw .damaged(offset: 0, "its index is too high for a new cluster")
        }
        do throws(StorageError) {
            try takeBackFinished()
            let stores = try places.map { place throws(StorageError) in
                try UnfinishedStore.new(
                    logDirectory: place.logDirectory, tableDirectory: place.tableDirectory, fileSystem: fileSystem,
                    using: &generator)
            }
            let clusterID = predecessor?.successor(using: &generator) ?? ClusterID(using: &generator)
            let members = zip(stores, places).map { store, place in
                Member(
                    id: .founder(address: place.address), store: store.id, address: place.address,
                    nodeName: place.address == Member.loneAddress ? Member.loneName : place.nodeName)
            }
            let configuration = Configuration(clusterID: clusterID, members: members, level: former.level)
            for (number, store) in stores.enumerated() {
                try fill(
                    store, configuration, after: index, at: time, wasArchived: wasArchived, pass: number + 1,
                    opening: open)
            }
            for store in stores { try store.finish() }
            return Outcome(
                keys: backup.keyCount, tokens: backup.tokens.all.map(\.name), clusterID: clusterID, index: index)
        } catch {
            throw .storage(error)
        }
    }

    /// Fails as ``run(at:above:after:wasArchived:succeeding:using:opening:)`` would on a directory that is in use, for
    /// callers that have much to do before it. Changes nothing.
    package func checkDirectories() throws(StorageError) {
        let directories = places.flatMap { [$0.logDirectory, $0.tableDirectory] }
        var existing: [String] = []
        for directory in directories where try fileSystem.exists(directory) { existing.append(directory) }
        for directory in existing where try UnfinishedStore.restored(directory, fileSystem) != nil { return }
        for directory in existing {
            guard try LockedStore.stored(in: directory, fileSystem) == nil else {
                throw .incompatible(path: directory, reason: "already holds a store")
            }
            guard let name = try LockedStore.contents(of: directory, besides: directories, fileSystem).first else {
                continue
            }
            throw UnfinishedStore.notEmpty(directory, name)
        }
    }

    /// An earlier run may have been interrupted after it had finished some of its stores. Unless a node has begun to
    /// write there, this run recreates them along with the others.
    private func takeBackFinished() throws(StorageError) {
        var unfinished: Set<StoreID> = []
        for directory in places.flatMap({ [$0.logDirectory, $0.tableDirectory] }) {
            if let id = try UnfinishedStore.restored(directory, fileSystem) { unfinished.insert(id) }
        }
        guard !unfinished.isEmpty else { return }
        var finished: [UnfinishedStore] = []
        for place in places where try LockedStore.stored(in: place.logDirectory, fileSystem) != nil {
            let store = try UnfinishedStore.existing(
                logDirectory: place.logDirectory, tableDirectory: place.tableDirectory, fileSystem: fileSystem,
                for: .restore)
            let node = try OpenedNode.open(
                logDirectory: place.logDirectory, tableDirectory: place.tableDirectory, fileSystem: fileSystem,
                logOptions: logOptions, engineOptions: engineOptions)
            let members = node.state.configurations.last?.configuration.members.map(\.store) ?? []
            guard unfinished.isSubset(of: members), node.state.lastIndex == node.state.baseIndex else {
                throw .incompatible(path: place.logDirectory, reason: "already holds a store")
            }
            finished.append(store)
        }
        // Do this only once all of them are known to be unused.
        for store in finished { try store.begin() }
    }

    private func fill(
        _ store: UnfinishedStore, _ configuration: Configuration, after index: LogIndex, at time: UnixTime,
        wasArchived: Bool, pass: Int, opening open: () throws(BackupError) -> BackupReader
    ) throws(StorageError) {
        let engine = try Engine.open(
            directory: store.tableDirectory, fileSystem: fileSystem, options: engineOptions)
        let term: Term
        do throws(BackupError) {
            var backup = try open()
            term = backup.offer.indexTerm
            try engine.install(&backup) { report(pass, $0) }
        } catch {
            switch error {
            case .storage(let error): throw error
            case .damaged:
                throw .incompatible(
                    path: store.tableDirectory, reason: "the backup changed while it was being read: \(error)")
            }
        }
        let (log, _) = try LogStore.open(
            directory: store.logDirectory, fileSystem: fileSystem, options: logOptions)
        // The tables' term must not be later than the node's current term.
        guard try log.saveIfThereIsRoom(HardState(term: term)) else { throw .full(path: store.logDirectory) }
        let position = FlushedPosition(index: index, term: term)
        try Succession.begin(configuration, after: position, at: time, wasArchived: wasArchived, engine, log)
        try log.close()
    }
}

extension Engine {
    /// Replaces the state with that of a backup of which no record has been read yet.
    ///
    /// - Parameter report: called with the bytes read so far.
    func install(_ backup: inout BackupReader, report: (UInt64) -> Void) throws(BackupError) {
        let writer = snapshotWriter(for: backup.offer.index)
        while let records = try backup.next() {
            report(backup.bytesRead)
            do throws(SnapshotError) {
                try writer.append(records)
            } catch {
                switch error {
                case .storage(let error): throw .storage(error)
                case .malformed(let reason): throw .damaged(offset: backup.bytesRead, reason)
                }
            }
        }
        do throws(StorageError) {
            try install(writer, at: FlushedPosition(index: backup.offer.index, term: backup.offer.indexTerm))
        } catch {
            throw .storage(error)
        }
    }
}
