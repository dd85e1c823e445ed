import VikPlatform
import VikStorage
import VikWire

/// Runs the checks of this node's own copy, and keeps their record. Confined to the node's loop.
struct OwnChecks {
    /// A check whose step takes this long is reported as skipped until it continues, so that nobody waits for it.
    private static let maxStepTime: NodeDuration = .minutes(1)

    private(set) var record: CheckRecord
    /// Every check up to this index has been begun or missed.
    private var applied: LogIndex
    /// The newest check that was begun since the node started.
    private var lastIndex: LogIndex = 0
    private var nextLane: Lane = .check
    /// When the pending step was submitted. One runs at a time, because they would pile up behind a disk that hangs.
    private var stepStart: NodeInstant?
    /// How far the steps' reads are ahead of the pace, which is ``NodeOptions/checkStepBytes`` per tick.
    private var bytesAhead: Int = 0
    /// The damage that the current check or a read has found since the check began. The check disproves only the rest.
    private var foundSinceBeginning = CheckResults()
    private var savedRecord: CheckRecord?
    private var isSaving: Bool = false
    private let worker: CheckWorker
    private let fileSystem: any FileSystem
    private let directory: String
    private let options: NodeOptions
    private let lanes: NodeLanes
    private let events: CheckEvents

    init(
        _ opened: OpenedNode, _ identity: NodeIdentity, cluster: ClusterID, time: UnixTime, options: NodeOptions,
        lanes: NodeLanes, events: CheckEvents
    ) {
        let store = identity.member.store
        savedRecord = opened.checkRecord?.resumed(by: store, in: cluster)
        record = savedRecord ?? CheckRecord(store: store, cluster: cluster, createdAt: time)
        applied = opened.engine.appliedIndex
        worker = CheckWorker(opened, identity)
        // This one does not wait for a file descriptor.
        fileSystem = opened.fileSystem.uncached
        directory = opened.directories[0]
        self.options = options
        self.lanes = lanes
        self.events = events
        // The saved commit index may be a second behind.
        opened.engine.pinChecks(after: max(opened.state.hardState.commit, record.results.run?.index ?? 0))
        for damage in record.results.damage { events.found(damage) }
    }

    var run: CheckRun? { record.results.run }
    var isRunning: Bool { run?.isPending == true }

    func report(at time: UnixTime, now: NodeInstant) -> CheckReport {
        var results = record.results
        if let stepStart, now - stepStart >= Self.maxStepTime {
            results.run?.skip(because: "its disk does not respond")
        }
        let age = record.hasCompleted ? time.duration(since: record.completedAt).wholeSeconds : nil
        return CheckReport(applied: applied, age: age, results)
    }

    /// Begins the newest check that the engine has applied, if it is new.
    ///
    /// - Returns: whether it was.
    mutating func follow(applied: LogIndex, cluster: @autoclosure () -> ClusterID) -> Bool {
        guard applied != self.applied else { return false }
        self.applied = applied
        let index = lanes.engine.lastPinnedIndex
        guard index > lastIndex else { return false }
        lastIndex = index
        record.cluster = cluster()
        record.results.run = CheckRun(index: index)
        nextLane = .check
        bytesAhead = 0
        foundSinceBeginning.clearDamage()
        return true
    }

    /// Stops pacing the current check, if it is the one at `index`.
    mutating func noteRequested(_ index: LogIndex) {
        if run?.index == index { record.results.run?.isRequested = true }
    }

    mutating func tick() { bytesAhead = max(0, bytesAhead - options.checkStepBytes) }

    /// Submits the next step, unless one is pending, or a scheduled check is a whole step ahead of its pace.
    mutating func step(isSpaceShort: Bool, now: NodeInstant) {
        guard stepStart == nil, let run, run.isPending else { return }
        guard run.isRequested || bytesAhead < options.checkStepBytes else { return }
        stepStart = now
        lanes.run(nextLane) { [worker, bytes = options.checkStepBytes] in
            .job(.checkStep(worker.step(at: run.index, bytes: bytes, isSpaceShort: isSpaceShort)))
        }
    }

    /// - Returns: whether it is a new finding.
    @discardableResult
    mutating func note(_ damage: FileDamage) -> Bool {
        foundSinceBeginning.add(damage)
        let isNew = record.results.add(damage)
        if isNew { events.found(damage) }
        return isNew
    }

    /// The file could be read after all.
    mutating func withdraw(_ damage: FileDamage) {
        guard record.results.damage.contains(damage) else { return }
        foundSinceBeginning.remove(damage)
        record.results.remove(damage)
        if record.results.damage.isEmpty { events.damageIsGone() }
    }

    /// - Returns: whether the check has ended.
    mutating func finish(_ step: CheckStep, at time: UnixTime) -> Bool {
        stepStart = nil
        for damage in step.damage { note(damage) }
        if let hash = step.hash { record.results.digest = StateDigest(index: step.run.index, hash: hash) }
        guard let current = run, current.index == step.run.index else { return false }
        record.results.run = step.run
        record.results.run?.isRequested = current.isRequested
        nextLane = step.nextLane
        bytesAhead += step.readBytes
        guard !step.run.isPending else { return false }
        end(step, at: time)
        return true
    }

    private mutating func end(_ step: CheckStep, at time: UnixTime) {
        if step.run.files == .done {
            let found = foundSinceBeginning.damage
            if found.isEmpty, !record.results.damage.isEmpty { events.damageIsGone() }
            record.results.clearDamage()
            for damage in found { record.results.add(damage) }
        }
        record.endedAt = time
        if step.run.isComplete {
            record.completedAt = time
            record.hasCompleted = true
        }
        events.ended(step.run)
    }

    /// A time that the clock has not reached was read before the clock was set back, and would postpone all checks.
    mutating func limitEndTime(to time: UnixTime) { record.endedAt = min(record.endedAt, time) }

    /// Writes the record if more than the progress has changed. After a failure, only the next change tries again.
    mutating func save() {
        var durable = record
        if isRunning { durable.results.run?.percent = 0 }
        guard !isSaving, durable != savedRecord else { return }
        isSaving = true
        savedRecord = durable
        lanes.run(.check) { [durable, directory, fileSystem] in
            do throws(StorageError) {
                try durable.write(in: directory, fileSystem)
                return .job(.checkSaved(nil))
            } catch {
                return .job(.checkSaved(error))
            }
        }
    }

    mutating func finishSaving(_ error: StorageError?) {
        isSaving = false
        if let error { events.cannotSave(error) }
    }
}
