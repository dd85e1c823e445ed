import VikWire

/// How well a member could lead, from worst to best.
enum Fitness: Comparable {
    case stalled
    /// A full disk still serves renewals and deletes. The oldest builds do not report their space.
    case mayBeFull
    /// It has space, but its build reports nothing else.
    case unknown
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
    private let fullDiskPatience: NodeDuration
    private let slownessPatience: NodeDuration
    /// How much longer a write to the log may take than twice the time that a majority needs to commit without it.
    private let logTolerance: NodeDuration

    private var fullDiskTime: NodeDuration = .zero
    /// These count down again rather than being reset, so that a short relief changes little.
    private var slowLogTime: NodeDuration = .zero
    private var slowEngineTime: NodeDuration = .zero
    /// The entry whose commit is being timed, and how long the last one took.
    private var timed: (index: LogIndex, age: NodeDuration) = (0, .zero)
    private var commitTime: NodeDuration = .zero
    /// As of the last tick.
    private var durableIndex: LogIndex = 0
    private var isLogLate: Bool = false

    init(_ options: NodeOptions) {
        fullDiskPatience = options.raft.electionTimeouts.upperBound
        slownessPatience = 3 * options.writeStallTime / 2
        logTolerance = options.successorLag / 10
    }

    /// The worst weakness that has lasted long enough, if any.
    var lasting: Weakness? {
        if fullDiskTime > fullDiskPatience { return .fullDisk }
        if slowLogTime >= slownessPatience { return .slowLog }
        return slowEngineTime >= slownessPatience ? .slowEngine : nil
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
        observeLog(core)
    }

    /// An idle log says nothing about its disk, so only writes count: late ones add time, and prompt ones take it off.
    private mutating func observeLog(_ core: borrowing RaftCore) {
        timed.age += .tick
        if core.commit >= timed.index {
            if timed.index > 0 { commitTime = timed.age }
            timed = (core.commit < core.lastIndex ? core.lastIndex : 0, .zero)
            if timed.index == 0, core.durableIndex == core.lastIndex { commitTime = .zero }
        }
        if core.durableIndex > durableIndex, !isLogLate { slowLogTime = bounded(slowLogTime - 2 * logTolerance) }
        durableIndex = core.durableIndex
        isLogLate = core.isPendingWriteCommitted && core.ageOfPendingWrite ?? .zero > 2 * commitTime + logTolerance
        if isLogLate { slowLogTime = bounded(slowLogTime + .tick) }
    }

    private func bounded(_ time: NodeDuration) -> NodeDuration { min(max(time, .zero), slownessPatience) }
}
