import DequeModule
import VikPlatform
import VikService
import VikWire

/// The reads that wait for the disk, and how many of them it is given at once.
///
/// Reads that the disk has been given cannot be withdrawn, so it gets only about as many as it completes within
/// ``targetWait``. Tokens take turns. A token whose reads wait longer than that is served newest first, because the
/// clients of old reads are about to give up (Maurer, "Fail at Scale", 2015).
struct DiskReadQueue {
    private static let targetWait: NodeDuration = .milliseconds(250)
    /// The bounds of the number of reads that the disk is given at once.
    private static let concurrency = 16...Lane.maxClientDiskJobs
    /// A burst of this many reads is accepted before the disk's speed is known.
    private static let burst = 1_024

    private let options: NodeOptions
    /// The reads of each token, oldest first. No token has an empty list.
    private var waiting: [TokenID: Deque<PendingReads.Pending>] = [:]
    /// The keys of `waiting`, in the order of their turns.
    private var turns = Deque<TokenID>()
    private var count = 0
    /// Jobs on the disk lane: those that have not taken a read yet, and the others.
    private var startingJobs = 0
    private var readingJobs = 0
    /// An exponential moving sum of the reads completed within ``targetWait``.
    private var completed = 0.0

    init(_ options: NodeOptions) {
        self.options = options
    }

    /// Queues a read. If the disk could not serve them all in time, the token with the most reads loses one.
    mutating func append(_ read: PendingReads.Pending, _ replies: inout ReplyBatch) {
        if count + readingJobs >= capacity {
            guard let victim = tokenToEvict(for: read.token) else { return read.reject(.overloaded, &replies) }
            let oldest = waiting[victim]!.removeFirst()
            count -= 1
            oldest.reject(.overloaded, &replies)
        }
        if waiting[read.token] == nil { turns.append(read.token) }
        waiting[read.token, default: []].append(read)
        count += 1
    }

    /// The number of reads that the disk completes, at its recent speed, before a new one would time out.
    private var capacity: Int {
        let completedInTime = Int(completed) * options.requestWait.ticks / Self.targetWait.ticks
        return min(max(completedInTime, Self.burst), options.maxDiskReads)
    }

    /// The token with the most waiting reads, if it has more than `newcomer` would have with one more.
    private func tokenToEvict(for newcomer: TokenID) -> TokenID? {
        func length(of token: TokenID) -> Int { waiting[token]?.count ?? 0 }
        guard let largest = turns.max(by: { length(of: $0) < length(of: $1) }) else { return nil }
        return length(of: largest) > length(of: newcomer) + 1 ? largest : nil
    }

    /// The number of jobs to submit now. Each must call ``begin(at:_:)``.
    mutating func takeJobs() -> Int {
        let limit = min(max(Int(completed), Self.concurrency.lowerBound), Self.concurrency.upperBound)
        let startableReads = min(count, limit - readingJobs)
        // Jobs that were submitted earlier will take some of those reads.
        let jobs = max(0, startableReads - startingJobs)
        startingJobs += jobs
        return jobs
    }

    /// The read that a job serves before it calls ``end()``; nil if none is left.
    mutating func begin(at now: NodeInstant, _ replies: inout ReplyBatch) -> PendingReads.Pending? {
        startingJobs -= 1
        while let token = turns.popFirst() {
            let oldestArrival = arrival(of: waiting[token]![0])
            let isOverloaded = now >= oldestArrival + Self.targetWait
            let read = isOverloaded ? waiting[token]!.removeLast() : waiting[token]!.removeFirst()
            count -= 1
            if waiting[token]!.isEmpty { waiting[token] = nil } else { turns.append(token) }
            let isRejected = read.rejectIfUnwanted(at: now, &replies)
            if isRejected { continue }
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
            while let oldest = waiting[token]!.first {
                let isRejected = oldest.rejectIfUnwanted(at: now, &replies)
                guard isRejected else { break }
                waiting[token]!.removeFirst()
                count -= 1
            }
            if waiting[token]!.isEmpty { waiting[token] = nil }
        }
        turns.removeAll { waiting[$0] == nil }
    }

    mutating func rejectAll(_ rejection: Rejection, _ replies: inout ReplyBatch) {
        for token in turns {
            for read in waiting[token]! { read.reject(rejection, &replies) }
        }
        waiting = [:]
        turns = []
        count = 0
    }

    private func arrival(of read: PendingReads.Pending) -> NodeInstant { read.deadline - options.requestWait }
}
