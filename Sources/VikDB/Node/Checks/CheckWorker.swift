import Synchronization
import VikPlatform
import VikStorage
import VikWire

/// How far a check has got after one step.
package struct CheckStep: Sendable {
    /// All but ``CheckRun/isRequested``, which the worker does not know.
    var run: CheckRun
    var hash: UInt64?
    /// All that the check has found so far.
    var damage: [FileDamage] = []
    /// What this step has read. One large value makes that much more than was asked for.
    var readBytes: Int = 0
    /// Where the next step must run.
    var nextLane: Lane = .check
}

/// Does the blocking work of checks, one step at a time: it hashes the pinned state, and then scrubs the files. No
/// error leaves it, so a check never stops the node.
///
/// It owns the pin and the open files, so that the node's loop is never the one to release them.
final class CheckWorker: Sendable {
    private enum Phase {
        case hashing(PinnedState)
        case listingLog
        case listingTables
        case scrubbing

        var lane: Lane {
            switch self {
            case .listingLog: .log
            case .listingTables: .background
            case .hashing, .scrubbing: .check
            }
        }
    }

    private struct Work {
        var run: CheckRun
        var scrub: Scrub
        var phase: Phase = .listingLog
        var hash: UInt64?
    }

    private let log: LogStore
    private let engine: Engine
    private let store: StoreID
    private let fileSystem: any FileSystem
    private let logDirectory: String
    /// False if there is nothing to compare the state with.
    private let hashesState: Bool
    private let current: Mutex<Work?> = Mutex(nil)

    init(_ opened: OpenedNode, _ identity: NodeIdentity) {
        log = opened.log
        engine = opened.engine
        fileSystem = opened.fileSystem
        logDirectory = opened.directories[0]
        store = identity.member.store
        hashesState = identity.isReplicated
    }

    /// Continues the check at `index`, or replaces the current one with it. The first step runs on the check lane.
    func step(at index: LogIndex, bytes: Int, isSpaceShort: Bool) -> CheckStep {
        current.withLock { current in
            var work: Work
            var readBytes = 0
            if let unfinished = current.take(), unfinished.run.index == index {
                work = unfinished
                readBytes = ReadMeter.measure { advance(&work, bytes: bytes, isSpaceShort: isSpaceShort) }
            } else {
                work = begin(at: index)
            }
            work.run.percent = percent(of: work)
            if work.run.isPending { current = work }
            return CheckStep(
                run: work.run, hash: work.hash, damage: work.scrub.findings.damage, readBytes: readBytes,
                nextLane: work.phase.lane)
        }
    }

    private func begin(at index: LogIndex) -> Work {
        var work = Work(run: CheckRun(index: index), scrub: Scrub(of: store, fileSystem))
        guard let pin = engine.takePinnedState(at: index) else {
            work.run.state = .skipped(because: "a newer check has begun")
            return work
        }
        if hashesState { work.phase = .hashing(pin) } else { work.run.state = .done }
        return work
    }

    private func advance(_ work: inout Work, bytes: Int, isSpaceShort: Bool) {
        switch work.phase {
        case .hashing(let pin):
            (work.run.state, work.hash) = hash(pin, bytes: bytes, isSpaceShort: isSpaceShort)
            if work.run.state != .pending { work.phase = .listingLog }
        case .listingLog:
            work.scrub.add(log, in: logDirectory)
            work.phase = .listingTables
        case .listingTables:
            work.scrub.add(engine)
            work.phase = .scrubbing
        case .scrubbing:
            work.scrub.step(bytes: bytes)
            guard work.scrub.isFinished else { return }
            work.run.files = work.scrub.findings.obstacle.map { .skipped(because: "\($0)") } ?? .done
        }
    }

    private func hash(_ pin: PinnedState, bytes: Int, isSpaceShort: Bool) -> (CheckRun.Outcome, UInt64?) {
        if pin.holdsTooMuchMemory(of: engine) { return (.skipped(because: "writes needed the memory"), nil) }
        if isSpaceShort, pin.holdsMergedTables(of: engine) {
            return (.skipped(because: "its disk is nearly full"), nil)
        }
        do throws(StorageError) {
            let hash = try pin.hash(bytes: bytes)
            return (hash == nil ? .pending : .done, hash)
        } catch {
            // If that is damage, the scrub will confirm it.
            return (.skipped(because: "\(error)"), nil)
        }
    }

    private func percent(of work: Work) -> UInt8 {
        let hashShare: Double = hashesState ? 50 : 0
        if case .hashing(let pin) = work.phase { return UInt8(hashShare * pin.progress) }
        return UInt8(hashShare + (100 - hashShare) * work.scrub.progress)
    }
}
