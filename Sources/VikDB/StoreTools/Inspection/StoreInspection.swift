import VikNode
import VikPlatform
import VikStorage
import VikWire

/// The results of checking a store.
package struct StoreReport: Sendable {
    /// The findings for one directory, or for two together.
    package struct Part: Sendable {
        package var place: String
        package var findings: [Findings]
    }

    package var parts: [Part] = []

    package var findings: [Findings] { parts.flatMap(\.findings) }
    package var isOK: Bool { findings.allSatisfy(\.isOK) }
}

/// Verifies all files of a stopped node without changing them: `vikdb check`.
///
/// It reads files with the same code as a starting node, and unlike startup, it reads tables in full. It neither
/// applies the log's entries, nor compares cluster records with each other.
package enum StoreInspection {
    /// Reads all files, and blocks until that is done.
    ///
    /// - Parameter report: Called with the percentage of the bytes that were read.
    /// - Throws: `.locked` if the node is running, or a file system error if a directory cannot be listed or permission
    ///   to read a file is denied. Damage is a finding, not an error.
    package static func run(
        _ directories: StoreDirectories, fileSystem: any FileSystem, report: @escaping (_ percent: Int) -> Void
    ) throws(StorageError) -> StoreReport {
        var locks: [any FileLock] = []
        var unlocked: Set<String> = []
        var bytes: UInt64 = 0
        for directory in [directories.log, directories.tables].compactMap(\.self) {
            let names = try fileSystem.list(directory)
            do throws(StorageError) {
                if let lock = try LockedStore.lock(directory, fileSystem) { locks.append(lock) }
            } catch {
                // Continue without the lock: the check is read-only, and matters most when the disk misbehaves.
                guard error.isWithoutLocks else { throw error }
                unlocked.insert(directory)
            }
            for name in names {
                do throws(StorageError) {
                    let size = try fileSystem.open(directory + "/" + name, .read).size()
                    if name.hasSuffix(".log") || name.hasSuffix(".sst") { bytes += size }
                } catch {
                    // A permission error does not show whether the file is damaged.
                    if error.isDenial { throw error }
                }
            }
        }
        let progress = InspectionProgress(total: bytes, report: report)
        return try withExtendedLifetime(locks) { () throws(StorageError) in
            try check(directories, unlocked, fileSystem, progress)
        }
    }

    private static func check(
        _ directories: StoreDirectories, _ unlocked: Set<String>, _ fileSystem: any FileSystem,
        _ progress: InspectionProgress
    ) throws(StorageError) -> StoreReport {
        var result = StoreReport()
        var logID: StoreID?
        var log: OpenedLog?
        if let path = directories.log {
            var identity = Findings("store identity")
            logID = read(&identity, path, unlocked, fileSystem)
            let check = try LogInspection(directory: path, fileSystem: fileSystem, progress: progress)
            log = check.log
            result.parts.append(
                StoreReport.Part(place: path, findings: [identity, check.hardState, check.segments, check.leftovers]))
        }
        guard let path = directories.tables else { return result }
        var identity = Findings("store identity")
        let tablesID = read(&identity, path, unlocked, fileSystem)
        if let other = directories.log, let logID, let tablesID, logID != tablesID {
            identity.add(.incompatible(path: path, reason: "belongs to another store than \(other)"))
        }
        let check = try EngineInspection(directory: path, fileSystem: fileSystem, progress: progress)
        result.parts.append(
            StoreReport.Part(
                place: path,
                findings: [identity, check.current, check.manifest, check.names, check.tables, check.leftovers]))
        if let other = directories.log {
            let agreement = agreement(of: log, in: other, with: check, in: path)
            result.parts.append(StoreReport.Part(place: "\(other) and \(path)", findings: [agreement]))
        }
        return result
    }

    private static func read(
        _ identity: inout Findings, _ path: String, _ unlocked: Set<String>, _ fileSystem: any FileSystem
    ) -> StoreID? {
        let id = identity.attempt { () throws(StorageError) in
            guard let id = try LockedStore.storedOrRetired(in: path, fileSystem) else {
                throw .incompatible(path: path, reason: "has no store-id")
            }
            return id
        }
        if let id { identity.summary = "store \(id)" }
        let isRetired = identity.attempt { () throws(StorageError) in
            try fileSystem.exists(path + "/" + LockedStore.retiredName)
        }
        if isRetired == true { identity.note("\(path): it is retired, so no node starts on it") }
        let quarantine = StoreQuarantine(logDirectory: path, fileSystem: fileSystem)
        if identity.attempt(quarantine.isActive) == true {
            identity.note("\(quarantine.path) says why no node starts on this store")
        }
        if unlocked.contains(path) {
            identity.note(
                "\(path): its file system has no locks. If a node is running here, stop it and check again: "
                    + "concurrent writes look like damage")
        }
        return id
    }

    private static func agreement(
        of log: OpenedLog?, in logDirectory: String, with check: EngineInspection, in tableDirectory: String
    ) -> Findings {
        var findings = Findings("log and tables")
        guard let log, let position = check.position else {
            findings.summary = "not compared because one of them cannot be read"
            return findings
        }
        let agreement = findings.attempt { () throws(StorageError) in
            try StoreAgreement(
                log, flushed: position.flushed, installed: position.installed, logDirectory: logDirectory,
                tableDirectory: tableDirectory)
        }
        findings.summary =
            "the log ends with entry \(log.lastIndex), the tables hold everything up to \(position.flushed.index)"
        if agreement == .tablesReplacedTheLog {
            findings.note("a snapshot was installed; the next start resets the log to begin after it")
        }
        return findings
    }
}

/// The newest file formats that this build supports. It writes these, and also reads all earlier ones.
package enum StoreFormats {
    package static let current: [(name: String, version: UInt32)] = [
        ("log", LogSegment.version), ("tables", TableFooter.version), ("manifest", ManifestFormat.version),
        ("backup", BackupHeader.version),
    ]
}

/// The directories to check for a stopped node: its log directory, its table directory, or both.
package struct StoreDirectories: Equatable, Sendable {
    package var log: String?
    package var tables: String?

    package init(log: String? = nil, tables: String? = nil) {
        self.log = log
        self.tables = tables
    }

    /// Adds the directory at `path`, or its immediate subdirectories, depending on the files there: `./data/wal` is a
    /// log directory, and `./data` contains one.
    ///
    /// - Throws: `.noStore` if there are no store files, `.twice` if there would be two logs or two sets of tables.
    package mutating func add(_ path: String, _ fileSystem: any FileSystem) throws(StoreDirectoriesError) {
        var path = path
        while path.count > 1, path.hasSuffix("/") { path.removeLast() }
        var found: [StoreDirectories]
        // A directory that holds only a store id has lost its files if the store's other directory is not empty.
        var emptied: String?
        do throws(StorageError) {
            found = [try Self.kinds(of: path, fileSystem)]
            if found == [StoreDirectories()] {
                for name in try fileSystem.list(path) {
                    let child = path + "/" + name
                    let kinds: StoreDirectories
                    do throws(StorageError) {
                        kinds = try Self.kinds(of: child, fileSystem)
                    } catch  where error.isNoSuchPath || error.isDenial {
                        // It is a file, or another user's directory, such as lost+found.
                        continue
                    }
                    found.append(kinds)
                    if kinds == StoreDirectories(), try LockedStore.isIn(child, fileSystem) { emptied = child }
                }
            }
        } catch {
            throw .storage(error)
        }
        found.removeAll { $0 == StoreDirectories() }
        guard !found.isEmpty else { throw .noStore(path) }
        for other in found {
            if let log, let same = other.log { throw .twice(log, same) }
            if let tables, let same = other.tables { throw .twice(tables, same) }
            log = log ?? other.log
            tables = tables ?? other.tables
        }
        if log == nil { log = emptied } else if tables == nil { tables = emptied }
    }

    /// Whether `path` itself is a log directory, a table directory, or both.
    private static func kinds(
        of path: String, _ fileSystem: any FileSystem
    ) throws(StorageError) -> StoreDirectories {
        let directory = try LogDirectory(path, fileSystem)
        let isLog = directory.hasHardState || !directory.segments.isEmpty
        let isTables = try !DirectoryListing(path, fileSystem).files.isEmpty
        return StoreDirectories(log: isLog ? path : nil, tables: isTables ? path : nil)
    }
}

/// Why a directory cannot be checked.
package enum StoreDirectoriesError: Error, Equatable, Sendable, CustomStringConvertible {
    case storage(StorageError)
    case noStore(String)
    case twice(String, String)

    package var description: String {
        switch self {
        case .storage(let error): "\(error)"
        case .noStore(let path): "\(path) contains no log or table files"
        case .twice(let first, let second): "\(first) and \(second) are of the same kind: check one node at a time"
        }
    }
}
