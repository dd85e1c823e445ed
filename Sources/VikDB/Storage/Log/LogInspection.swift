import VikPlatform
import VikWire

/// Verifies all files of a log that is not in use, without changing them. Anything that recovery would reject is
/// reported as a problem.
package struct LogInspection {
    package private(set) var hardState = Findings("hard state")
    package private(set) var segments = Findings("log segments")
    package private(set) var leftovers = Findings("leftovers")
    /// The log that recovery would find, which is empty if there is none yet; nil if recovery would reject it.
    package private(set) var log: OpenedLog?

    /// - Throws: A file system error if the directory cannot be listed. All other errors are reported as findings.
    package init(
        directory path: String, fileSystem: any FileSystem, progress: InspectionProgress
    ) throws(StorageError) {
        let directory = try LogDirectory(path, fileSystem)
        for name in directory.temporaries { leftovers.note("\(path)/\(name): left behind by a crash") }
        guard let saved = readHardState(directory, fileSystem) else {
            // The segments may still be intact.
            if !directory.segments.isEmpty { readSegments(directory, fileSystem, .none, progress) }
            log = hardState.isOK ? Self.emptyLog(HardState()) : nil
            return
        }
        if directory.segments.isEmpty, saved.logDurable == .start {
            segments.summary = "none yet; the next start creates the first one"
            log = Self.emptyLog(saved.state)
        } else {
            readSegments(directory, fileSystem, saved, progress)
        }
    }

    private static func emptyLog(_ state: HardState) -> OpenedLog {
        OpenedLog(hardState: state, firstIndex: 1, lastIndex: 0, baseTerm: 0, termRuns: [], configurations: [])
    }

    private mutating func readHardState(
        _ directory: LogDirectory, _ fileSystem: any FileSystem
    ) -> HardStateFile.Copy? {
        guard directory.hasHardState else {
            if directory.segments.isEmpty {
                hardState.summary = "none yet; the next start creates it"
            } else {
                hardState.add(directory.missingHardState)
            }
            return nil
        }
        let path = directory.path + "/" + HardStateFile.fileName
        let copies = hardState.attempt { () throws(StorageError) in
            try HardStateFile.copies(in: try fileSystem.open(path, .read))
        }
        guard let copies else { return nil }
        let newest = hardState.attempt { () throws(StorageError) in try HardStateFile.newest(of: copies, path: path) }
        guard let newest else { return nil }
        for (number, copy) in copies.enumerated() where copy?.sequence != copies[number ^ 1]?.sequence {
            // The newer copy of a slot is valid; the other one was torn, never written again, or damaged since.
            if copy.map({ $0.sequence < copies[number ^ 1]?.sequence ?? 0 }) ?? true {
                hardState.note(
                    "\(path), offset \(HardStateFile.offset(copy: number)): this copy is older or damaged, the other one is not"
                )
            }
        }
        let vote = newest.state.vote
        hardState.summary =
            "term \(newest.state.term), " + (vote.rawValue == 0 ? "no vote" : "vote for \(vote)")
            + ", commit index \(newest.state.commit)"
        return newest
    }

    private mutating func readSegments(
        _ directory: LogDirectory, _ fileSystem: any FileSystem, _ saved: HardStateFile.Copy,
        _ progress: InspectionProgress
    ) {
        let scan = segments.attempt { () throws(StorageError) in
            try LogScan(directory, fileSystem, saved, mode: .read)
        }
        guard var scan else { return readSegmentsAlone(directory, fileSystem, progress) }
        var records = 0
        for number in scan.segments {
            segments.attempt { () throws(StorageError) in
                let segment = try scan.open(number)
                try scan.read(segment) { _ in records += 1 }
                progress.add(UInt64(segment.header.size))
            }
        }
        for number in directory.segments where number < scan.last.oldest {
            leftovers.note("\(directory.path(number)): no longer part of the log")
        }
        segments.summary = Self.summary(segments: scan.segments.count, records: records)
        guard segments.isOK, let tail = scan.tail else { return }
        log = scan.log
        segments.summary +=
            scan.log.firstIndex > scan.log.lastIndex
            ? ", no entry after \(scan.log.lastIndex)" : ", entries \(scan.log.firstIndex) to \(scan.log.lastIndex)"
        if tail.isTorn {
            segments.note(
                "\(directory.path(scan.last.number)), offset \(tail.end): no intact record follows; this is a write "
                    + "that a crash cut short, and the next start drops it")
        }
    }

    /// Reads each segment on its own, because only the newest header shows which of them belong to the log.
    private mutating func readSegmentsAlone(
        _ directory: LogDirectory, _ fileSystem: any FileSystem, _ progress: InspectionProgress
    ) {
        var records = 0
        for number in directory.segments {
            var alone = directory
            alone.segments = [number]
            segments.attempt { () throws(StorageError) in
                var scan = try LogScan(alone, fileSystem, .none, mode: .read)
                try scan.read(try scan.open(number)) { _ in records += 1 }
                progress.add(UInt64(scan.last.size))
            }
        }
        segments.summary = Self.summary(segments: directory.segments.count, records: records)
    }

    private static func summary(segments: Int, records: Int) -> String {
        "\(segments) segment\(segments == 1 ? "" : "s"), \(records) record\(records == 1 ? "" : "s")"
    }
}
