import Synchronization

/// Knows how long each lane's oldest job has made no progress. A job progresses with each file operation, and a queued
/// one whenever a job ahead of it does, so a lane that is merely busy never looks hung. Thread-safe.
final class LaneMonitor: Sendable {
    private struct Running {
        let progress: JobProgress
        /// As last sampled, and for how long they have not changed.
        var steps = 0
        var idleTime: NodeDuration = .zero
    }

    private struct Jobs {
        var queued = 0
        /// How long jobs were queued and none has run.
        var idleTime: NodeDuration = .zero
        var running: [Running] = []
    }

    /// Indexed by the raw value of the lane.
    private let lanes = Mutex([Jobs](repeating: Jobs(), count: Lane.allCases.count))

    func noteSubmission(on lane: Lane) {
        lanes.withLock { $0[lane.rawValue].queued += 1 }
    }

    /// Runs a job whose submission was noted.
    func run<Value>(on lane: Lane, _ job: () throws(StorageError) -> Value) throws(StorageError) -> Value {
        let progress = JobProgress()
        lanes.withLock { lanes in
            lanes[lane.rawValue].queued -= 1
            lanes[lane.rawValue].idleTime = .zero
            lanes[lane.rawValue].running.append(Running(progress: progress))
        }
        defer { lanes.withLock { $0[lane.rawValue].running.removeAll { $0.progress === progress } } }
        return try progress.track(job)
    }

    /// Counts one tick.
    ///
    /// - Parameter idleTime: receives the time without progress, indexed by the raw value of the lane.
    func tick(updating idleTime: inout [NodeDuration]) {
        lanes.withLock { lanes in
            for lane in lanes.indices {
                if lanes[lane].queued > 0, lanes[lane].running.isEmpty { lanes[lane].idleTime += .tick }
                var longest = lanes[lane].idleTime
                for job in lanes[lane].running.indices {
                    let (steps, before) = (lanes[lane].running[job].progress.steps, lanes[lane].running[job])
                    lanes[lane].running[job].steps = steps
                    lanes[lane].running[job].idleTime = steps == before.steps ? before.idleTime + .tick : .zero
                    longest = max(longest, lanes[lane].running[job].idleTime)
                }
                if idleTime[lane] != longest { idleTime[lane] = longest }
            }
        }
    }
}
