import NIOCore
import Testing
import VikStoreTools
import VikTestSupport
import VikWire

/// The files of an archive: their names, their format, and the replay of their entries.
enum ArchiveProperties {
    static func all() throws -> [FuzzProperty] {
        let files: [(file: ArchiveFile, bytes: [UInt8])] = try Fixtures.files(in: "archive-2").compactMap {
            path, bytes in
            ArchiveFile(path: path).map { ($0, bytes) }
        }
        let runFiles: [[UInt8]] = files.filter { $0.file.backupTime == nil }.map(\.bytes)
        let runs: [EntryRun] = try runFiles.map { try EntryRun(from: ByteBuffer(bytes: $0)) }
        let uncompressed: [[UInt8]] = runs.map { Array(readableBytesOf: encoded($0)) }
        let backup = try #require(files.filter { $0.file.backupTime != nil }.dropFirst().first)
        let history: [UInt8] = runs.filter { $0.previous.index >= backup.file.last.index }
            .flatMap { $0.entries.flatMap(\.bytes.readableBytesView) }
        // The state's time follows the cluster's clock, which may pass the last year that a backup can name.
        let longestTerm = ClockEntry(served: .milliseconds(WireLimits.maxTime)).encoded()
        let farFuture = Array(Entry(index: 1, term: 1, kind: .clock, payload: longestTerm).bytes.readableBytesView)
        return [
            name(files.map(\.file.path)), format(runFiles + uncompressed),
            replay([history, farFuture] + WireProperties.payloads(named: "entry"), after: backup.file, backup.bytes),
        ]
    }

    /// A file has only one name.
    private static func name(_ samples: [String]) -> FuzzProperty {
        FuzzProperty("file name", samples: samples.map { Array($0.utf8) }, rejection: ArchiveError.self) { input in
            let path = String(decoding: input, as: UTF8.self)
            guard let file = ArchiveFile(path: path) else { throw ArchiveError.storage("another program's file") }
            try #require(file.path == path && file.previous <= file.last.index)
        }
    }

    /// A run is the same after it is written again, and has an entry for each index that it spans.
    private static func format(_ samples: [[UInt8]]) -> FuzzProperty {
        FuzzProperty("run of entries", samples: samples, runs: 5_000, rejection: WireError.self) { input in
            var repair = ChecksumRepair(input)
            repair.entryRun()
            let run = try EntryRun(from: repair.file)
            try #require((try? EntryRun(from: encoded(run))) == run)
            try #require(run.previous.index + Array(run.entries).count == run.last.index)
        }
    }

    /// The input is a sequence of entries, which are renumbered to follow `backup`. If a cluster could have committed
    /// them, the engine must apply them, and their state must make a valid backup.
    private static func replay(_ samples: [[UInt8]], after backup: ArchiveFile, _ bytes: [UInt8]) -> FuzzProperty {
        FuzzProperty("replayed entries", samples: samples, runs: 1_000, rejection: ArchiveError.self) { input in
            let run: EntryRun = renumbered(ByteBuffer(bytes: input), after: backup)
            guard !run.isEmpty else { throw ArchiveError.unreachable("no entries") }
            let runFile = ArchiveFile(run, nonce: 1)
            let disk = MemoryFileSystem()
            try disk.store(ByteBuffer(bytes: bytes), at: "/archive/" + backup.path)
            try disk.store(encoded(run), at: "/archive/" + runFile.path)
            var reader = ArchiveReader(
                ArchiveCatalog(of: backup.cluster, files: [backup, runFile]),
                in: DirectoryStorage("/archive", fileSystem: disk), options: StoreExercise.engineOptions,
                scratch: { MemoryFileSystem() }, report: { _ in })
            if case .entries(let labels?) = runFile.content { _ = try? reader.state(at: .time(labels.upperBound)) }
            let replayed = Result { () throws(ArchiveError) in try reader.state(at: nil) }
            guard run.entries.allSatisfy({ (try? WireProperties.sendToFollower($0)) != nil }) else {
                throw ArchiveError.unreachable("followers would reject an entry")
            }
            // Such an entry would stop every node.
            if case .failure(let error) = replayed { throw FuzzProperty.Violation(reason: "\(error)") }
            let state: ReplayedState = try replayed.get()
            try #require(state.last == run.last)
            var records = try state.backupReader()
            while try records.next() != nil {}
        }
    }

    /// The entries before the first one that cannot be decoded.
    private static func renumbered(_ entries: ByteBuffer, after backup: ArchiveFile) -> EntryRun {
        var run = EntryRun(clusterID: backup.cluster, after: backup.last)
        var rest: ByteBuffer = entries
        while rest.readableBytes >= Entry.headerBytes {
            rest.setInteger(backup.last.term.rawValue, at: rest.readerIndex + 8)
            rest.setInteger((run.last.index + 1).rawValue, at: rest.readerIndex + 16)
            guard let entry = try? Entry(from: &rest) else { break }
            run.append(entry)
        }
        return run
    }

    private static func encoded(_ run: EntryRun) -> ByteBuffer {
        var file = ByteBuffer()
        run.write(into: &file, compresses: false)
        return file
    }
}
