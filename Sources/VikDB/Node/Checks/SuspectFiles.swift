import Synchronization
import VikPlatform
import VikStorage
import VikWire

/// Scrubs the files in which reads have failed, one at a time. A single error may have passed, or may have come from
/// the page cache, so only that scrub makes it a finding (invariant 55). Confined to the node's loop.
struct SuspectFiles {
    /// Owns the open file, so that the node's loop is never the one to release it.
    private final class Worker: Sendable {
        let scrub: Mutex<Scrub?> = Mutex(nil)
    }

    /// The pause after a scrub without a new finding, so that a read which keeps failing floods neither disk nor log.
    private static let pause: NodeDuration = .seconds(10)
    private static let stepBytes: Int = 1 << 20

    /// One error for each file. The first stays while its file is scrubbed.
    private var errors: [StorageError] = []
    private var isScrubbing: Bool = false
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
        guard !errors.contains(where: { $0.path == error.path }) else { return }
        if errors.count < CheckResults.maxDamagedFiles { errors.append(error) }
    }

    /// Each step of the scrub ends with ``JobResult/suspectReread(_:)``.
    mutating func beginScrubIfDue(now: NodeInstant) {
        guard let error = errors.first, !isScrubbing, now >= resumeAt else { return }
        isScrubbing = true
        events.readFailed(error)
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

    mutating func endScrub(hasNewFinding: Bool, now: NodeInstant) {
        errors.removeFirst()
        isScrubbing = false
        if !hasNewFinding { resumeAt = now + Self.pause }
    }
}
