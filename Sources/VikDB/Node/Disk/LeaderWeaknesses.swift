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
    /// How much later than a majority's the log may be.
    private let logTolerance: NodeDuration

    private var fullDiskTime: NodeDuration = .zero
    /// These count down again rather than being reset, so that a short relief changes little.
    private var slowLogTime: NodeDuration = .zero
    private var slowEngineTime: NodeDuration = .zero
    /// How long the log has been behind the commit index, and how far it was durable at the last tick.
    private var logLag: NodeDuration = .zero
    private var durableIndex: LogIndex = 0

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
            (fullDiskTime, slowLogTime, slowEngineTime, logLag) = (.zero, .zero, .zero, .zero)
            return
        }
        fullDiskTime = isDiskFull ? fullDiskTime + .tick : .zero
        slowEngineTime = stepped(slowEngineTime, up: isEngineBottleneck)
        logLag = core.isPendingWriteCommitted ? logLag + .tick : .zero
        // An idle log says nothing about its disk.
        let isKeepingUp = logLag == .zero && core.lastIndex > durableIndex
        if logLag > logTolerance || isKeepingUp { slowLogTime = stepped(slowLogTime, up: !isKeepingUp) }
        durableIndex = core.durableIndex
    }

    private func stepped(_ time: NodeDuration, up: Bool) -> NodeDuration {
        up ? min(time + .tick, slownessPatience) : max(time - .tick, .zero)
    }
}
