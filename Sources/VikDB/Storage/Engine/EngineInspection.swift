import VikPlatform
import VikWire

/// Verifies all files of a stopped engine without changing them. Anything that would make startup or a later read fail
/// is reported as a problem.
package struct EngineInspection {
    package private(set) var current = Findings("CURRENT")
    package private(set) var manifest = Findings("manifest")
    /// Whether the tables listed in the manifest exist.
    package private(set) var names = Findings("files of the manifest")
    package private(set) var tables = Findings("tables")
    package private(set) var leftovers = Findings("leftovers")
    /// The flushed position, and the log index of the last installed snapshot; nil if the manifest cannot be read.
    package private(set) var position: (flushed: FlushedPosition, installed: LogIndex)?

    private let path: String
    private let fileSystem: any FileSystem

    /// - Throws: ``StorageError`` if the directory cannot be listed. All other errors are findings.
    package init(
        directory path: String, fileSystem: any FileSystem, progress: InspectionProgress
    ) throws(StorageError) {
        self.path = path
        self.fileSystem = fileSystem
        let listing = try DirectoryListing(path, fileSystem)
        if let (metadata, number) = readManifest(listing) {
            position = (metadata.flushed, metadata.installed)
            let live = Array(metadata.levels.joined())
            checkNames(listing, metadata, live, manifest: number)
            checkTables(live.map { ($0.number, $0) }, newest: metadata.flushed.index, progress)
            checkHistory(metadata, progress)
        } else {
            names.summary = "not checked without a manifest"
            checkTables(listing.tables.map { ($0, nil) }, newest: nil, progress)
        }
    }

    /// - Returns: nil if the manifest cannot be read.
    private mutating func readManifest(
        _ listing: DirectoryListing
    ) -> (metadata: VersionMetadata, number: UInt64)? {
        let path = path
        let fileSystem = fileSystem
        let read = current.attempt { () throws(StorageError) in
            let current = try Manifest.current(in: path, fileSystem)
            if current == nil { try listing.checkWithoutCurrent() }
            return current
        }
        guard let read else {
            manifest.summary = "not checked because CURRENT cannot be read"
            return nil
        }
        guard let current = read else {
            self.current.summary = "none yet; the next start creates it"
            manifest.summary = "none yet"
            return (VersionMetadata(), 0)
        }
        self.current.summary = "\(EngineFile.manifest(current.manifest).name), durable to \(current.durableBytes)"
        var edits = 0
        let loaded = manifest.attempt { () throws(StorageError) in
            try Manifest.load(current, from: path, fileSystem) { edits += $0.edit == nil ? 0 : 1 }
        }
        guard let loaded else { return nil }
        let flushed = loaded.metadata.flushed
        manifest.summary =
            "\(edits) edit\(edits == 1 ? "" : "s"), tables hold everything up to entry \(flushed.index) of term "
            + "\(flushed.term)"
        if loaded.tornBytes > 0 {
            manifest.note(
                "\(EngineFile.manifest(current.manifest).path(in: path)), offset \(loaded.end): the last "
                    + "\(loaded.tornBytes) bytes are an incomplete record left by a crash; nothing depends on it"
            )
        }
        return (loaded.metadata, current.manifest)
    }

    private mutating func checkNames(
        _ listing: DirectoryListing, _ metadata: VersionMetadata, _ live: [TableMetadata], manifest: UInt64
    ) {
        names.attempt { () throws(StorageError) in try listing.checkNumbers() }
        let present = Set(listing.tables)
        for table in live where !present.contains(table.number) {
            names.add(TableStorage.missing(EngineFile.table(table.number).path(in: path)))
        }
        let levels = metadata.levels.enumerated().filter { !$0.element.isEmpty }
            .map { "\($0.element.count) on level \($0.offset)" }
        names.summary = levels.isEmpty ? "no table" : "tables: " + levels.joined(separator: ", ")
        for file in listing.leftovers(tables: Set(metadata.allTables.map(\.number)), manifest: manifest) {
            leftovers.note("\(file.path(in: path)): not in the manifest; the next start removes it")
        }
    }

    /// Damage is only noted, because the node starts and serves the present in spite of it.
    private mutating func checkHistory(_ metadata: VersionMetadata, _ progress: InspectionProgress) {
        guard !metadata.history.isEmpty else { return }
        tables.summary += "; history tables: \(metadata.history.count)"
        for history in metadata.history {
            let path = EngineFile.table(history.table.number).path(in: path)
            var findings = Findings("history")
            let file = findings.attempt { [fileSystem] () throws(StorageError) in
                guard try fileSystem.exists(path) else { throw TableStorage.missing(path) }
                return try TableFile(try fileSystem.open(path, .read), expecting: history.table)
            }
            if let file {
                var check = TableInspection(
                    file, metadata: history.table, newest: metadata.flushed.index, isHistory: true)
                check.run(&findings, progress)
            }
            guard let problem = findings.problems.first else { continue }
            tables.note("\(problem); this costs only the history before entry \(history.until)")
        }
    }

    private mutating func checkTables(
        _ files: [(number: UInt64, metadata: TableMetadata?)], newest: LogIndex?, _ progress: InspectionProgress
    ) {
        var entries = UInt64(0)
        var blocks = 0
        let fileSystem = fileSystem
        for (number, metadata) in files {
            let path = EngineFile.table(number).path(in: path)
            // A missing table was already reported.
            let exists = tables.attempt { () throws(StorageError) in try fileSystem.exists(path) }
            guard exists == true else { continue }
            let file = tables.attempt { () throws(StorageError) in
                try TableFile(try fileSystem.open(path, .read), expecting: metadata)
            }
            guard let file else { continue }
            let mayBeHistory = metadata == nil && file.footer.version >= TableFooter.versionWithHistory
            var check = TableInspection(file, metadata: metadata, newest: newest, isHistory: mayBeHistory)
            check.run(&tables, progress)
            entries += check.counted.entries
            blocks += check.blocks
        }
        tables.summary =
            "\(files.count) table\(files.count == 1 ? "" : "s"), \(blocks) data block\(blocks == 1 ? "" : "s"), "
            + "\(entries) entr\(entries == 1 ? "y" : "ies"): blocks, indexes, filters, order of keys, properties"
    }
}
