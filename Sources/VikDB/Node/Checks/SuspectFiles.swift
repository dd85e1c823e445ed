import Synchronization
import VikPlatform
import VikStorage
import VikWire

/// Scrubs the files in which reads have failed, one at a time. A single error may have passed, or may have come from
/// the page cache, so only that scrub makes it a finding (invariant 55). If the disk could not read the file, it is
/// scrubbed again and again, because that may pass too. Confined to the node's loop.
struct SuspectFiles {
    /// Owns the open file, so that the node's loop is never the one to release it.
    private final class Worker: Sendable {
        let scrub: Mutex<Scrub?> = Mutex(nil)
    }

    private struct Suspect {
        let error: StorageError
        /// What the last scrub has found, and how long the next one waits.
        var finding: FileDamage?
        var pause: NodeDuration = .zero
        var dueAt: NodeInstant = .start
    }

    /// The pause after a scrub without a new finding, so that a read which keeps failing floods neither disk nor log.
    private static let pause: NodeDuration = .seconds(10)
    /// A failing disk may take long for each bad sector, so repeated scrubs become rare.
    private static let repetitionPauses: ClosedRange<NodeDuration> = .seconds(5) ... .minutes(60)
    private static let stepBytes: Int = 1 << 20

    /// One for each file.
    private var waiting: [Suspect] = []
    private var current: Suspect?
    private var resumeAt: NodeInstant = .start
    private let worker = Worker()
    private let store: StoreID
    private let fileSystem: any FileSystem
    private let logDirectory: String
    private let lanes: NodeLanes
    private let events: CheckEvents

    init(_ opened: OpenedNode, _ identity: NodeIdentity, lanes: NodeLanes, events: CheckEvents) {
        store = identity.member.store
        fileSystem = opened.fileSystem
        logDirectory = opened.directories[0]
        self.lanes = lanes
        self.events = events
    }

    /// Queues the error's file, unless it is among the `findings`, or too many others are waiting.
    mutating func add(_ error: StorageError, findings: [FileDamage]) {
        let file = FileDamage.name(ofFileAt: error.path)
        guard !findings.contains(where: { $0.file == file }) else { return }
        let isKnown = current?.error.path == error.path || waiting.contains { $0.error.path == error.path }
        let newSuspects: Int = waiting.count { $0.finding == nil }
        if !isKnown, newSuspects < CheckResults.maxDamagedFiles { waiting.append(Suspect(error: error)) }
    }

    /// Each step of the scrub ends with ``JobResult/suspectReread(_:)``.
    mutating func beginScrubIfDue(now: NodeInstant) {
        guard current == nil,
            let position = waiting.firstIndex(where: { now >= ($0.finding == nil ? resumeAt : $0.dueAt) })
        else { return }
        let suspect = waiting.remove(at: position)
        let error = suspect.error
        current = suspect
        if suspect.finding == nil { events.readFailed(error) }
        lanes.run(.log) { [worker, store, fileSystem, logDirectory, lanes] in
            var scrub = Scrub(of: store, fileSystem)
            scrub.addFile(at: error.path, of: lanes.log, in: logDirectory, or: lanes.engine)
            worker.scrub.withLock { [scrub] in $0 = scrub }
            return .job(.suspectReread(nil))
        }
    }

    func continueScrub() {
        lanes.run(.check) { [worker] in
            worker.scrub.withLock { scrub in
                scrub?.step(bytes: Self.stepBytes)
                return .job(.suspectReread(scrub?.isFinished == false ? nil : scrub.take()?.findings))
            }
        }
    }

    /// - Parameter recorded: the node's findings, with those of this scrub.
    /// - Returns: the earlier finding that this scrub has disproved, if any.
    mutating func endScrub(_ result: ScrubFindings, hasNewFinding: Bool, recorded: [FileDamage], now: NodeInstant)
        -> FileDamage?
    {
        guard var suspect = current.take() else { return nil }
        if suspect.finding == nil, !hasNewFinding { resumeAt = now + Self.pause }
        if result.damage.isEmpty, result.obstacle == nil { return suspect.finding }
        // A finding with an offset is a wrong checksum, which only a whole check clears.
        let file = FileDamage.name(ofFileAt: suspect.error.path)
        guard let finding = recorded.first(where: { $0.file == file && $0.offset == nil }) else { return nil }
        suspect.finding = finding
        suspect.pause = min(max(2 * suspect.pause, Self.repetitionPauses.lowerBound), Self.repetitionPauses.upperBound)
        suspect.dueAt = now + suspect.pause
        waiting.append(suspect)
        return nil
    }
}
