import NIOCore
import VikPlatform
import VikWire

/// Opens a log for writing at the end that ``LogScan`` finds.
///
/// Nothing is repaired in place, so recovery may crash at any point and start again. Whatever may not have been synced
/// is read from the disk, not from the page cache (invariant 23).
enum LogReplay {
    /// Opens the log in `directory`, or creates one if there is none.
    ///
    /// - Parameter onDrop: called if the log ends with a record that is torn or damaged.
    /// - Throws: `.corrupt` if something that was durable is damaged or missing, `.incompatible` if a newer build wrote
    ///   the log, or a file system error.
    static func open(
        directory: String, fileSystem: any FileSystem, options: LogOptions, onDrop: (FileDamage) -> Void
    ) throws(StorageError) -> (LogWriter, LogCatalog, OpenedLog) {
        try fileSystem.createDirectory(directory)
        var files = try LogDirectory(directory, fileSystem)
        for name in files.temporaries { try fileSystem.remove(directory + "/" + name) }
        // A killed process may have left directory entries that are not durable yet.
        try fileSystem.syncDirectory(directory)

        let hardState: HardStateFile
        if files.hasHardState {
            hardState = try HardStateFile(openingIn: directory, fileSystem)
        } else if files.segments.isEmpty {
            hardState = try HardStateFile(creatingIn: directory, fileSystem)
        } else {
            throw files.missingHardState
        }
        if files.segments.isEmpty, hardState.current.logDurable == .start {
            try LogWriter.createFirstSegment(in: directory, fileSystem, options)
            files.segments = [1]
        }
        var scan = try LogScan(files, fileSystem, hardState.current, mode: .readWrite)
        try dropUnsyncedPages(of: try scan.open(scan.last.number), durable: hardState.current.logDurable)
        let catalog = LogCatalog(directory: directory, fileSystem: fileSystem, base: scan.last.base)
        var segment = try scan.open(scan.last.oldest)
        for number in scan.segments {
            segment = try scan.open(number)
            catalog.add(segment.header, segment.file)
            try scan.read(segment) { catalog.add($0) }
        }
        guard let tail = scan.tail else { preconditionFailure("the last segment was read") }
        // Discarded segments whose files were not removed before a crash.
        for number in files.segments where number < scan.last.oldest { try fileSystem.remove(files.path(number)) }
        try makeDurable(segment.file, from: tail.lastGroup, through: tail.end)
        try hardState.makeDurable()
        // Readahead has filled the page cache with large folios of zeros. Small writes into those take several times as
        // long as into pages that the writes allocate themselves.
        segment.file.forgetCopies(in: 0..<UInt64(segment.header.size))
        var writer = LogWriter(
            directory: directory, fileSystem: fileSystem, options: options, catalog: catalog, segment: segment.header,
            file: segment.file, end: tail.end, hasEndMark: tail.hasEndMark, hardState: hardState)
        if let damage = tail.damage { onDrop(damage) }
        try writer.start(afterTornWrite: tail.isTorn)
        return (writer, catalog, scan.log)
    }

    /// Spares the pages that are known to be durable, because freeing a whole segment's at once can stall a virtual
    /// machine's disk.
    private static func dropUnsyncedPages(of last: LogScan.Segment, durable: LogPosition) throws(StorageError) {
        let start = durable.segment == last.header.number ? min(durable.offset, last.header.size) : 0
        try last.file.syncAndDropCache(in: UInt64(start)..<UInt64(last.header.size))
    }

    /// Makes the recovered records durable. Dropping pages is only advice, so the last group may still have come from
    /// pages whose sync has failed. It is therefore written again.
    private static func makeDurable(
        _ file: any File, from start: UInt32, through end: UInt32
    ) throws(StorageError) {
        var offset = start
        while offset < end {
            let bytes = try file.bytes(at: UInt64(offset), count: min(LogScan.windowBytes, Int(end - offset)))
            guard bytes.readableBytes > 0 else { break }
            try file.write(bytes, at: UInt64(offset))
            offset += UInt32(bytes.readableBytes)
        }
        try file.sync()
    }
}
