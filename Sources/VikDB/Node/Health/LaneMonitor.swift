import Synchronization
import VikPlatform

/// Knows how long each lane's oldest job has made no progress. A job progresses with each file operation, and a queued
/// one whenever a job ahead of it does, so a lane that is merely busy never looks hung. Thread-safe.
final class LaneMonitor: Sendable {
    private struct Running {
        let progress: JobProgress
        /// The job's count of steps at the last tick, and for how long it has not changed.
        var steps = 0
        var idleTime: NodeDuration = .zero

        mutating func tick() {
            let current = progress.steps
            idleTime = current == steps ? idleTime + .tick : .zero
            steps = current
        }
    }

    private struct Jobs {
        var queued = 0
        /// How long jobs were queued and none has run.
        var idleTime: NodeDuration = .zero
        var running: [Running] = []

        /// - Returns: the longest time for which any of these jobs has made no progress.
        mutating func tick() -> NodeDuration {
            if queued > 0, running.isEmpty { idleTime += .tick }
            var longest = idleTime
            for position in running.indices {
                running[position].tick()
                longest = max(longest, running[position].idleTime)
            }
            return longest
        }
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
        defer {
            lanes.withLock { lanes in lanes[lane.rawValue].running.removeAll { $0.progress === progress } }
        }
        return try progress.track(job)
    }

    /// Counts one tick.
    ///
    /// - Parameter idleTime: receives the time without progress, indexed by the raw value of the lane.
    func tick(updating idleTime: inout [NodeDuration]) {
        lanes.withLock { lanes in
            for lane in lanes.indices {
                let longest = lanes[lane].tick()
                // The array is shared with the published metrics, so a needless store would copy it.
                if idleTime[lane] != longest { idleTime[lane] = longest }
            }
        }
    }
}
