import VikPlatform
import VikWire

/// How well a member could lead, from worst to best.
enum Fitness: Comparable {
    case stalled
    /// A full disk still serves renewals and deletes.
    case mayBeFull
    case slow
    case healthy
}

/// Why a leader would rather have another member lead.
enum Weakness {
    case stalled
    case fullDisk
    case slowLog
    case slowEngine

    var fitness: Fitness {
        switch self {
        case .stalled: .stalled
        case .fullDisk: .mayBeFull
        case .slowLog, .slowEngine: .slow
        }
    }
}

/// Measures how long a leader has had each weakness short of a stall, so that a passing one moves nothing.
struct LeaderWeaknesses {
    /// How long a full disk, and a slow log or engine, must last to count as a weakness.
    private let fullDiskTimeout: NodeDuration
    private let slownessTimeout: NodeDuration
    /// How much longer a write to the log may take than twice the time that a majority needs to commit without it.
    private let logTolerance: NodeDuration

    private var fullDiskTime: NodeDuration = .zero
    /// These count down again rather than being reset, so that a short relief changes little.
    private var slowLogTime: NodeDuration = .zero
    private var slowEngineTime: NodeDuration = .zero
    /// The entry whose commit is being timed; its index is 0 if there is none.
    private var timed: (index: LogIndex, age: NodeDuration) = (0, .zero)
    /// How long the last timed entry took to commit.
    private var commitTime: NodeDuration = .zero
    /// As of the last tick.
    private var durableIndex: LogIndex = 0
    private var isLogLate: Bool = false

    init(_ options: NodeOptions) {
        fullDiskTimeout = options.raft.electionTimeouts.upperBound
        slownessTimeout = 3 * options.writeStallTime / 2
        logTolerance = options.successorLag / 10
    }

    /// The worst weakness that has lasted long enough, if any.
    var lasting: Weakness? {
        if fullDiskTime > fullDiskTimeout { return .fullDisk }
        if slowLogTime >= slownessTimeout { return .slowLog }
        return slowEngineTime >= slownessTimeout ? .slowEngine : nil
    }

    /// Call once per tick.
    mutating func observe(_ core: borrowing RaftCore, isDiskFull: Bool, isEngineBottleneck: Bool) {
        guard core.isLeader else {
            fullDiskTime = .zero
            slowLogTime = .zero
            slowEngineTime = .zero
            timed = (0, .zero)
            return
        }
        fullDiskTime = isDiskFull ? fullDiskTime + .tick : .zero
        slowEngineTime = bounded(isEngineBottleneck ? slowEngineTime + .tick : slowEngineTime - .tick)
        timeCommits(core)
        observeLog(core)
    }

    /// Measures how long a majority takes to commit, by timing one entry after another.
    private mutating func timeCommits(_ core: borrowing RaftCore) {
        timed.age += .tick
        guard core.commit >= timed.index else { return }
        if timed.index > 0 { commitTime = timed.age }
        let hasUncommitted = core.commit < core.lastIndex
        timed.index = hasUncommitted ? core.lastIndex : 0
        timed.age = .zero
        let isIdle = !hasUncommitted && core.durableIndex == core.lastIndex
        if isIdle { commitTime = .zero }
    }

    /// An idle log says nothing about its disk, so only writes count: late ones add time, and prompt ones take it off.
    /// A write is late if a majority has committed its entries without it, and in far less time.
    private mutating func observeLog(_ core: borrowing RaftCore) {
        let hasFinishedPromptly = core.durableIndex > durableIndex && !isLogLate
        if hasFinishedPromptly { slowLogTime = bounded(slowLogTime - 2 * logTolerance) }
        durableIndex = core.durableIndex
        let writeAge: NodeDuration = core.ageOfPendingWrite ?? .zero
        let allowedAge = 2 * commitTime + logTolerance
        isLogLate = core.isPendingWriteCommitted && writeAge > allowedAge
        if isLogLate { slowLogTime = bounded(slowLogTime + .tick) }
    }

    private func bounded(_ time: NodeDuration) -> NodeDuration { min(max(time, .zero), slownessTimeout) }
}
