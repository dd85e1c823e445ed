import Synchronization
import VikPlatform
import VikWire

/// Reads all files of a running node again, and changes none (invariant 55). Each kind of file is read only as far as
/// its writer has finished, so concurrent writes never look like damage.
package struct Scrub: Sendable {
    package private(set) var findings = ScrubFindings()
    private let store: StoreID
    private let fileSystem: any FileSystem
    private var remaining: ArraySlice<any FileScrub> = []
    /// A copy of the first remaining file that has the progress. The original is kept for a second attempt.
    private var current: (any FileScrub)?
    private var isSecondAttempt: Bool = false
    private var totalBytes: UInt64 = 0
    private var finishedBytes: UInt64 = 0

    package init(of store: StoreID, _ fileSystem: any FileSystem) {
        self.store = store
        self.fileSystem = fileSystem.uncached
    }

    package var isFinished: Bool { remaining.isEmpty }
    package var progress: Double { totalBytes == 0 ? 0 : Double(finishedBytes) / Double(totalBytes) }

    /// Verifies the hard state, and queues the segments as far as they are durable. Call it on the log lane.
    package mutating func add(_ log: LogStore, in directory: String) {
        let fileSystem = fileSystem
        verifyIdentity(in: directory)
        findings.verify { () throws(StorageError) in
            let file = try fileSystem.open(directory + "/" + HardStateFile.fileName, .read)
            _ = try HardStateFile.newest(of: try HardStateFile.copies(in: file), path: file.path)
        }
        for segment in log.segmentScrubs(in: directory, fileSystem) { append(segment) }
    }

    /// Verifies the manifest, and queues the tables. Call it on the background lane.
    package mutating func add(_ engine: Engine) {
        let fileSystem = fileSystem
        verifyIdentity(in: engine.storage.directory)
        let metadata = engine.maintenance.withLock { maintenance in
            findings.verify { () throws(StorageError) in try maintenance.verifyManifest(fileSystem) }
            return maintenance.version.metadata
        }
        // History comes last, so that its findings never crowd out worse ones.
        for table in metadata.allTables { append(TableScrub(table, of: engine, fileSystem)) }
    }

    /// Queues a single segment or table, if the store still has it. Call it on the log lane.
    package mutating func addFile(at path: String, of log: LogStore, in directory: String, or engine: Engine) {
        for segment in log.segmentScrubs(in: directory, fileSystem) where segment.path == path { append(segment) }
        if let table = TableScrub(at: path, of: engine, fileSystem) { append(table) }
    }

    private mutating func verifyIdentity(in directory: String) {
        let path = directory + "/" + LockedStore.fileName
        findings.verify { [fileSystem, store] () throws(StorageError) in
            guard try LockedStore.read(try fileSystem.open(path, .read)) == store else {
                throw .corrupt(path: path, offset: 0, reason: "it belongs to another store")
            }
        }
    }

    private mutating func append(_ file: some FileScrub) {
        remaining.append(file)
        totalBytes += file.bytes
    }

    /// Reads about `bytes` more of one queued file. May block.
    package mutating func step(bytes: Int) {
        guard var file = current.take() ?? remaining.first else { return }
        guard file.isLive else { return finishFile() }
        do throws(StorageError) {
            if try file.read(bytes: bytes) { finishFile() } else { current = file }
        } catch {
            guard isSecondAttempt else {
                isSecondAttempt = true
                return
            }
            if file.isLive { findings.add(error, inHistory: file.isHistory) }
            finishFile()
        }
    }

    private mutating func finishFile() {
        finishedBytes += remaining.removeFirst().bytes
        isSecondAttempt = false
    }
}
