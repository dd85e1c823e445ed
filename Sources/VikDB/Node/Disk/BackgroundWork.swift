import VikPlatform
import VikStorage
import VikWire

/// Starts the jobs of the background lane, one at a time: flushes, merges and the removal of files.
struct BackgroundWork {
    private(set) var isBusy = false
    /// The tick at which the engine may retry a job that lacked disk space.
    private var retryAt: NodeInstant = .start
    /// The tick at which tombstones may again cause the early flush of a memtable.
    private var reclaimAt: NodeInstant = .start

    /// - Parameter probesDisk: whether the disk has rejected a table. That table may no longer be due, so if there is
    ///   nothing else to do, the engine probes whether the disk accepts files again.
    mutating func startIfDue(on lanes: NodeLanes, probesDisk: Bool, options: NodeOptions, now: NodeInstant) {
        guard !isBusy else { return }
        if lanes.log.hasDiscarded {
            isBusy = true
            return lanes.run(.background) { [log = lanes.log] () throws(StorageError) in
                try log.removeDiscarded()
                return .job(.backgroundDone(.removed))
            }
        }
        guard now >= retryAt else { return }
        guard let job = lanes.engine.takeBackgroundJob(probesDisk: probesDisk, reclaims: now >= reclaimAt) else {
            return
        }
        if job.reclaims { reclaimAt = now + options.reclaimInterval }
        isBusy = true
        lanes.run(.background) { [lanes] () throws(StorageError) in
            do throws(StorageError) {
                let isDone = try job.runIfThereIsRoom()
                guard isDone else { return .job(.backgroundDone(.postponed)) }
                return .job(.backgroundDone(job.writesFiles ? .done : .removed))
            } catch .full(let path) {
                return .job(.backgroundDone(.rejected(path: path)))
            } catch  where error == lanes.engine.mergeFailure?.error {
                return .job(.backgroundDone(.abandoned))
            }
        }
    }

    mutating func ended(_ outcome: BackgroundOutcome, options: NodeOptions, now: NodeInstant) {
        isBusy = false
        switch outcome {
        case .done, .removed, .abandoned: break
        case .postponed, .rejected: retryAt = now + options.housekeepingInterval
        }
    }
}
