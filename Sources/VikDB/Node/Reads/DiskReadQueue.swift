import DequeModule
import VikWire

/// The reads that wait for the disk, and how many of them it is given at once.
///
/// Reads that the disk has been given cannot be withdrawn, so it gets only about as many as it completes within
/// ``targetWait``. Tokens take turns. A token whose reads wait longer than that is served newest first, because the
/// clients of old reads are about to give up (Maurer, "Fail at Scale", 2015).
struct DiskReadQueue {
    private static let targetWait: NodeDuration = .milliseconds(250)
    private static let concurrency = 16...Lane.maxClientDiskJobs
    /// A burst of this many reads is accepted before the disk's speed is known.
    private static let burst = 1_024

    private let options: NodeOptions
    private var waiting: [TokenID: Deque<PendingReads.Pending>] = [:]
    /// The keys of `waiting`, in the order of their turns.
    private var turns = Deque<TokenID>()
    private var count = 0
    /// Jobs on the disk lane: those that have not taken a read yet, and the others.
    private var (startingJobs, readingJobs) = (0, 0)
    /// An exponential moving sum of the reads completed within ``targetWait``.
    private var completed = 0.0

    init(_ options: NodeOptions) {
        self.options = options
    }

    /// Queues a read. If the disk could not serve them all in time, the token with the most reads loses one.
    mutating func append(_ read: PendingReads.Pending, _ replies: inout ReplyBatch) {
        let inTime = Int(completed) * options.requestWait.ticks / Self.targetWait.ticks
        if count + readingJobs >= min(max(inTime, Self.burst), options.maxDiskReads) {
            let own = waiting[read.token]?.count ?? 0
            guard let largest = turns.max(by: { waiting[$0]!.count < waiting[$1]!.count }),
                waiting[largest]!.count > own + 1
            else { return read.reject(.overloaded, &replies) }
            waiting[largest]!.removeFirst().reject(.overloaded, &replies)
            count -= 1
        }
        if waiting[read.token] == nil { turns.append(read.token) }
        waiting[read.token, default: []].append(read)
        count += 1
    }

    /// The number of jobs to submit now. Each must call ``begin(at:_:)``.
    mutating func takeJobs() -> Int {
        let limit = min(max(Int(completed), Self.concurrency.lowerBound), Self.concurrency.upperBound)
        let jobs = max(0, min(count, limit - readingJobs) - startingJobs)
        startingJobs += jobs
        return jobs
    }

    /// The read that a job serves before it calls ``end()``; nil if none is left.
    mutating func begin(at now: NodeInstant, _ replies: inout ReplyBatch) -> PendingReads.Pending? {
        startingJobs -= 1
        while let token = turns.popFirst() {
            let isOverloaded = now >= arrival(of: waiting[token]![0]) + Self.targetWait
            let read = isOverloaded ? waiting[token]!.removeLast() : waiting[token]!.removeFirst()
            count -= 1
            if waiting[token]!.isEmpty { waiting[token] = nil } else { turns.append(token) }
            guard !read.rejectIfUnwanted(at: now, &replies) else { continue }
            readingJobs += 1
            return read
        }
        return nil
    }

    mutating func end() {
        readingJobs -= 1
        completed += 1
    }

    /// Rejects the oldest reads while they have timed out or lost their clients. Call once per tick.
    mutating func tick(at now: NodeInstant, _ replies: inout ReplyBatch) {
        completed *= 1 - 1 / Double(Self.targetWait.ticks)
        guard count > 0 else { return }
        for token in turns {
            while waiting[token]!.first?.rejectIfUnwanted(at: now, &replies) == true {
                waiting[token]!.removeFirst()
                count -= 1
            }
            if waiting[token]!.isEmpty { waiting[token] = nil }
        }
        turns.removeAll { waiting[$0] == nil }
    }

    mutating func rejectAll(_ refusal: Refusal, _ replies: inout ReplyBatch) {
        for token in turns {
            for read in waiting[token]! { read.reject(refusal, &replies) }
        }
        (waiting, turns, count) = ([:], [], 0)
    }

    private func arrival(of read: PendingReads.Pending) -> NodeInstant { read.deadline - options.requestWait }
}
