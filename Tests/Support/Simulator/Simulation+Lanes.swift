import VikNode
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// The threads of one lane of a process, and its jobs. A job takes effect at the end of its time.
final class SimulatedLane {
    let lane: Lane
    var queued: [SimulatedExecutor.Job] = []
    /// The jobs that have a thread.
    var running: [SimulatedExecutor.Job] = []
    var freeThreads: Int
    /// Until then no job finishes.
    var hangsUntil: UInt64 = 0
    /// Until then jobs take this many times as long.
    var slowdown: (factor: UInt64, until: UInt64) = (1, 0)
    /// Until then each job that uses the disk takes this much longer.
    var delay: (time: UInt64, until: UInt64) = (0, 0)
    /// When the last job that has a thread will finish, and when the last result reaches the node.
    var busyUntil: UInt64 = 0
    var lastPost: UInt64 = 0
    var lastJob: UInt64 = 0

    init(_ lane: Lane) {
        self.lane = lane
        freeThreads = lane.maxThreads(cores: 2)
    }

    /// How long work takes that begins now. What is left when the slowdown ends is done at the normal speed.
    func duration(of work: UInt64, at now: UInt64) -> UInt64 {
        let slowed = min(work, (max(slowdown.until, now) - now) / slowdown.factor)
        return slowed * slowdown.factor + work - slowed
    }
}

/// Jobs: they wait for a thread of their lane, take time, and may hang.
extension Simulation {
    /// How often a job that hangs checks whether it may continue.
    private static let hangInterval: UInt64 = 20_000

    /// No job of the lane finishes for this long.
    package func hang(_ lane: Lane, of position: Int, for time: UInt64) {
        trace.note(
            22, UInt64(position), UInt64(lane.rawValue), text: "\(nodes[position].nodeName)'s \(lane) lane hangs")
        nodes[position].process?.lanes[lane.rawValue].hangsUntil = now + time
    }

    /// The jobs of the lane take `factor` times as long for a while.
    package func slowDown(_ lane: Lane, of position: Int, by factor: UInt64, for time: UInt64) {
        trace.note(
            23, UInt64(position), UInt64(lane.rawValue), factor,
            text: "\(nodes[position].nodeName)'s \(lane) lane is \(factor) times slower")
        nodes[position].process?.lanes[lane.rawValue].slowdown = (factor, now + time)
    }

    /// Each sync of the log takes `delay` longer for a while.
    func delaySyncs(of position: Int, by delay: UInt64, for time: UInt64) {
        trace.note(24, UInt64(position), delay, text: "\(nodes[position].nodeName)'s syncs take \(delay) us longer")
        nodes[position].process?.lanes[Lane.log.rawValue].delay = (delay, now + time)
    }

    func queueJobs(of process: SimulatedProcess) { queue(process.executor.submitted.takeAll(), of: process) }

    private func queue(_ jobs: [SimulatedExecutor.Job], of process: SimulatedProcess) {
        for job in jobs {
            let lane = process.lanes[job.lane.rawValue]
            if lane.freeThreads == 0, !lane.lane.isOrdered { coverage[.jobsQueued] += 1 }
            lane.queued.append(job)
            startJobs(on: lane, of: process)
        }
    }

    private func startJobs(on lane: SimulatedLane, of process: SimulatedProcess) {
        while lane.freeThreads > 0, !lane.queued.isEmpty {
            lane.freeThreads -= 1
            lane.running.append(lane.queued.removeFirst())
            let duration: UInt64 =
                switch lane.lane {
                case .log: draw(hostility.syncTime) * process.node.slowness
                case .apply: draw(20...1_000)
                case .background: draw(500...10_000) * process.node.slowness
                case .read, .fetch, .watch, .prefetch: draw(10...1_000)
                case .disk, .snapshot, .compress, .check: draw(10...5_000)
                }
            let longer = isFaulty && profile.hasSlowJobs && chance(1) ? draw(10_000...200_000) : 0
            occupy(lane, of: process, for: lane.duration(of: duration, at: now) + longer) { [unowned self] in
                runJob(on: lane, of: process)
            }
        }
    }

    private func occupy(
        _ lane: SimulatedLane, of process: SimulatedProcess, for time: UInt64, then action: @escaping () -> Void
    ) {
        guard time > 0 else { return action() }
        lane.busyUntil = max(lane.busyUntil, now + time)
        at(process, after: time, action)
    }

    /// A job runs at once, so the apply lane makes all the reads that a concurrent prefetch would have spared it. They
    /// count as parallel from the moment that one runs.
    private func occupy(
        _ lane: SimulatedLane, of process: SimulatedProcess, for time: UInt64, reads: UInt64,
        then action: @escaping () -> Void
    ) {
        let start = now
        let serial = lane.lane == .apply ? min(reads, 8) : reads
        occupy(lane, of: process, for: time + serial * profile.readTime) { [unowned self] in
            guard reads > serial, profile.readTime > 0 else { return action() }
            let prefetch = process.lanes[Lane.prefetch.rawValue]
            guard prefetch.lastJob >= start else {
                return occupy(lane, of: process, for: 0, reads: reads - serial, then: action)
            }
            let threads = UInt64(Lane.prefetch.maxThreads(cores: 2))
            occupy(lane, of: process, for: (reads - serial) * profile.readTime / threads, then: action)
        }
    }

    private func runJob(on lane: SimulatedLane, of process: SimulatedProcess, hasHung: Bool = false) {
        guard now >= lane.hangsUntil else {
            if !hasHung { coverage[.jobsHung] += 1 }
            return at(process, after: min(lane.hangsUntil - now, Self.hangInterval)) { [unowned self] in
                runJob(on: lane, of: process, hasHung: true)
            }
        }
        trace.note(
            4, UInt64(process.node.position), UInt64(lane.lane.rawValue),
            text: "\(process.node.nodeName) \(lane.lane) job")
        if now < lane.slowdown.until { coverage[.jobsSlowed] += 1 }
        let before = writtenBytes(of: process)
        let readsBefore = process.node.disk.readCount
        let callsBefore = process.node.disk.callCount
        lane.running.remove(at: Int.random(in: lane.running.indices, using: &random)).run()
        let readsInOrder = [.log, .background, .snapshot, .watch, .check].contains(lane.lane)
        let reads = readsInOrder ? 0 : process.node.disk.readCount - readsBefore
        noteEngine(process)
        let followUps = process.executor.submitted.takeAll()
        takeReplies(fromDisk: lane.lane == .disk)
        process.gateway?.wake()
        let inputs = process.inbox.posted.takeAll()
        let bytes = max(before, writtenBytes(of: process)) - before
        // Only now is it known how much the job has read and written.
        let work = bytes * profile.nanosecondsPerByte[lane.lane, default: 0] / 1_000
        let delay = now < lane.delay.until && process.node.disk.callCount > callsBefore ? lane.delay.time : 0
        lane.lastJob = now
        occupy(lane, of: process, for: lane.duration(of: work, at: now) + delay, reads: reads) { [unowned self] in
            queue(followUps, of: process)
            for input in inputs { post(input, from: lane, of: process) }
            lane.freeThreads += 1
            startJobs(on: lane, of: process)
        }
    }

    private func writtenBytes(of process: SimulatedProcess) -> UInt64 {
        guard !profile.nanosecondsPerByte.isEmpty else { return 0 }
        let counters = process.engine.statistics.counters
        return process.log.writtenBytes + counters.appliedBytes + counters.flushWrittenBytes
            + counters.mergeWrittenBytes
    }

    private func post(_ input: NodeInput, from lane: SimulatedLane, of process: SimulatedProcess) {
        lane.lastPost = max(now + draw(0...200), lane.lane.isOrdered ? lane.lastPost : 0)
        at(process, after: lane.lastPost - now) { [unowned self] in arrive(input, at: process) }
    }

    private func noteEngine(_ process: SimulatedProcess) {
        let statistics = process.engine.statistics
        if statistics.flushed.index > 0 { coverage[.memtablesFlushed] = 1 }
        if statistics.levels.dropFirst().contains(where: { $0.tables > 0 }) { coverage[.merges] = 1 }
        if process.engine.pressure == .slowdown { coverage[.slowdowns] = 1 }
        if process.log.bytesOnDisk >= UInt64(2 * profile.logOptions.segmentBytes) { coverage[.segmentsRotated] = 1 }
    }
}
