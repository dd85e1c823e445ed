import VikNode
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// The parameters of one run: sizes, limits and faults. A plain value, drawn from the seed. Each run uses a subset of
/// the faults, so that all combinations occur over many seeds. Times are in microseconds.
package struct SimulationProfile: Sendable {
    package var seed: UInt64
    package var nodeCount = 3
    /// Machines that may be added to the cluster.
    package var spareCount = 0
    /// How long the faults last.
    package var faultyTime: UInt64 = 6_000_000
    package var faults: [Fault] = []
    package var faultPause: ClosedRange<UInt64> = 50_000...600_000
    package var pauseTime: ClosedRange<UInt64> = 20_000...1_500_000
    /// Whether a job occasionally takes up to 200 ms longer.
    package var hasSlowJobs = true
    /// Faults begin only once the cluster is bootstrapped.
    package var isBootstrapCalm = true
    /// Founders that start late, or do not wait for others, by position.
    package var founders: [Int: Founder] = [:]

    package struct Founder: Sendable {
        package var delay: UInt64
        /// The founders it does not wait for (`-bootstrap-without`).
        package var without: [Int]

        package init(delay: UInt64, without: [Int]) {
            self.delay = delay
            self.without = without
        }
    }
    /// Disks are copied, and restored later: see ``Simulation/scheduleBackup()``.
    package var restoresBackups = false
    /// At the end, a majority of the disks appear lost for good: see ``Simulation/loseMajority()``.
    package var losesMajority = false
    /// Leaders log their time, as they always do for clients that speak HTTP. The run ends with a split history.
    package var logsTime: Bool = false
    /// An operator starts checks of the copies, besides the scheduled ones.
    var requestsChecks: Bool = false
    /// Tables become unreadable: see ``Simulation/scheduleReadFault()``.
    var failsReads: Bool = false

    // The network. Probabilities are per thousand.
    package var lossChance = 0
    package var duplicationChance = 0
    package var delay: ClosedRange<UInt64> = 50...400
    package var longDelayChance = 0
    package var longDelay: ClosedRange<UInt64> = 5_000...100_000
    /// Messages of one direction and channel arrive in order.
    package var isOrdered = true
    package var usesCodec = false

    // The clients. With `http` they go through the gateway, and otherwise directly to the shell.
    var http: HTTPProfile?
    package var clientCount = 6
    package var keyCount = 6
    package var thinkTime: ClosedRange<UInt64> = 0...40_000
    package var maxPaddingBytes = 1_500

    // The nodes.
    package var logOptions = LogOptions(segmentBytes: 16 << 10)
    package var engineOptions = EngineOptions()
    package var nodeOptions = NodeOptions()
    package var syncTime: ClosedRange<UInt64> = 100...2_000
    /// How much longer a lane's job takes for each byte that it writes.
    var nanosecondsPerByte: [Lane: UInt64] = [:]
    /// The same for each read that waits for the disk, except in lanes that read files in order.
    var readTime: UInt64 = 0

    /// The possible faults, injected in seeded order.
    package enum Fault: CaseIterable, Sendable {
        case crash
        case crashMany
        /// A long outage, during which other members may be added, removed and replaced.
        case leave
        case stop
        case pause
        case slowDisk
        case hungLane
        case slowLane
        case diskError
        case isolate
        case split
        case oneWay
        case bridge
        case wipe
        case zombie
        case cutSnapshots
        /// Entries are blocked, but other messages get through.
        case cutAppends
        case changeMembers
        /// While one member is down for a long time, another is replaced by a new one.
        case replaceMember
        /// A voter moves to a new address, often while another is down for a long time.
        case moveMember
        /// The only other voter is removed while reads wait for its confirmation.
        case shrinkQuorum
        case handOver
        /// A copy of a member runs at another address.
        case clone
    }

    /// A fault-free profile of `nodeCount` nodes with small files and caches, for scenarios that inject their own
    /// faults.
    package init(seed: UInt64, nodeCount: Int) {
        self.seed = seed
        self.nodeCount = nodeCount
        engineOptions.memtableMaxBytes = EngineOptions.minMemtableBytes
        engineOptions.blockCacheBytes = 8 << 10
        engineOptions.blockBytes = 512
        engineOptions.maxTableBytes = 32 << 10
        engineOptions.level0MergeTables = 2
        engineOptions.level0SlowdownTables = 3
        engineOptions.level0StallTables = 4
        engineOptions.level1Bytes = 64 << 10
        engineOptions.levelRatio = 2
        engineOptions.mergeSliceBytes = 16 << 10
        engineOptions.mergeThreads = 1 + Int(seed % 3)
        engineOptions.mergesSerially = true
        nodeOptions.raft.electionTimeouts = 10...20
        nodeOptions.raft.heartbeatInterval = 2
        nodeOptions.raft.usedStoreTimeout = 200
        nodeOptions.raft.entryCacheBytes = 8 << 10
        nodeOptions.raft.maxInflightAppends = 8
        nodeOptions.raft.maxInflightBytes = 64 << 10
        nodeOptions.raft.appendBytes = 4 << 10
        nodeOptions.requestWait = 80
        nodeOptions.leaderWait = 40
        nodeOptions.labelLookupTimeout = 30
        nodeOptions.housekeepingInterval = 15
        nodeOptions.optionalFounderWait = 30
        nodeOptions.loneFounderWait = 30
        nodeOptions.maxApplyEntries = 16
        nodeOptions.minFreeBytes = 0
        nodeOptions.logTailEntries = 1_000
        nodeOptions.watchHistory = 0
        nodeOptions.snapshotChunkBytes = 2_048
        nodeOptions.snapshotWindow = 4
        nodeOptions.snapshotOfferTimeout = 20
        nodeOptions.snapshotTimeout = 300
    }

    /// Each founder starts at a random time and waits for a random subset of the others.
    package mutating func scatterFounders() {
        var random = SplitMix64(seed: seed ^ 0xf0_0d_e5)
        for position in 0..<nodeCount {
            let others = (0..<nodeCount).filter { $0 != position }
            founders[position] = Founder(
                delay: [0, 0, .random(in: 0...2_000_000, using: &random)].randomElement(using: &random)!,
                without: others.filter { _ in Int.random(in: 0..<3, using: &random) == 0 })
        }
    }

    /// The profile for a seed.
    package init(seed: UInt64) {
        var random = SplitMix64(seed: seed ^ 0x5eed_0f_ca11)
        self.init(seed: seed, nodeCount: [3, 3, 3, 3, 3, 2, 5, 5, 7, 2, 1, 2].randomElement(using: &random)!)
        func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }

        faultyTime = .random(in: 3_000_000...8_000_000, using: &random)
        faults = Fault.allCases.filter { _ in chance(45) }
        if nodeCount == 1 { faults.removeAll { $0 == .replaceMember } }
        let changes: [Fault] = [.changeMembers, .replaceMember, .shrinkQuorum]
        if faults.contains(where: changes.contains), nodeCount > 1 {
            // Permanently removed members and lost disks must not combine into a majority.
            faults.removeAll { $0 == .wipe || $0 == .zombie }
            spareCount = .random(in: 1...2, using: &random)
        } else {
            faults.removeAll { $0 == .moveMember }
        }
        faultPause = [30_000...200_000, 50_000...600_000, 300_000...1_500_000].randomElement(using: &random)!
        isBootstrapCalm = chance(80)

        lossChance = [0, 0, 5, 30, 100, 300].randomElement(using: &random)!
        duplicationChance = [0, 0, 20, 200].randomElement(using: &random)!
        delay = [20...100, 50...400, 50...400, 500...5_000, 100...20_000, 10_000...120_000]
            .randomElement(using: &random)!
        longDelayChance = [0, 5, 50].randomElement(using: &random)!
        longDelay = [5_000...50_000, 20_000...400_000].randomElement(using: &random)!
        isOrdered = chance(40)
        usesCodec = chance(50)

        clientCount = .random(in: 2...10, using: &random)
        keyCount = .random(in: 2...8, using: &random)
        thinkTime = [0...5_000, 0...40_000, 10_000...100_000].randomElement(using: &random)!
        maxPaddingBytes = [20, 1_500, 4_000].randomElement(using: &random)!

        logOptions = LogOptions(segmentBytes: [4 << 10, 16 << 10, 64 << 10].randomElement(using: &random)!)
        engineOptions.blockCacheBytes = [0, 8 << 10, 1 << 20].randomElement(using: &random)!
        engineOptions.indexCacheBytes = engineOptions.blockCacheBytes
        nodeOptions.raft.entryCacheBytes = [0, 4 << 10, 256 << 10].randomElement(using: &random)!
        nodeOptions.raft.maxInflightAppends = [1, 3, 16].randomElement(using: &random)!
        nodeOptions.raft.maxInflightBytes = [1 << 10, 16 << 10, 1 << 20].randomElement(using: &random)!
        nodeOptions.raft.appendBytes = [256, 4 << 10, 64 << 10].randomElement(using: &random)!
        nodeOptions.raft.maxUncommittedBytes = [8 << 10, 1 << 20].randomElement(using: &random)!
        nodeOptions.maxApplyEntries = [1, 4, 64].randomElement(using: &random)!
        nodeOptions.maxReadsPerJob = [1, 4, 64].randomElement(using: &random)!
        nodeOptions.windowBytes = [1...2_000, 4_000...40_000, 1 << 20...1 << 22].randomElement(using: &random)!
        nodeOptions.requestWait = [30, 80, 200].randomElement(using: &random)!
        nodeOptions.logTailEntries = [0, 5, 50, 1_000].randomElement(using: &random)!
        nodeOptions.watchHistory = [0, 0, 500].randomElement(using: &random)!
        nodeOptions.logTailBytes = [0, 8 << 10, 1 << 20].randomElement(using: &random)!
        nodeOptions.logRetentionMaxBytes = [0, 64 << 10, 1 << 30].randomElement(using: &random)!
        nodeOptions.snapshotWindow = [1, 2, 8].randomElement(using: &random)!
        nodeOptions.snapshotChunkBytes = [256, 2_048, 256 << 10].randomElement(using: &random)!
        nodeOptions.snapshotBytesPerSecond = [nil, 200 << 10].randomElement(using: &random)!
        engineOptions.maxUnflushedLogBytes = [4 << 10, 64 << 10].randomElement(using: &random)!
        nodeOptions.leaderWait = min(40, nodeOptions.requestWait)
        syncTime = [10...100, 100...2_000, 1_000...20_000].randomElement(using: &random)!
        nodeOptions.laneStallTime = [30, 500].randomElement(using: &random)!
        // There must be a majority without the store that is rolled back.
        restoresBackups = nodeCount > 2 && chance(50)
        losesMajority = nodeCount > 2 && chance(25)
        if isBootstrapCalm, nodeCount > 1, chance(30) { scatterFounders() }
        nodeOptions.maxDirectOperations = [0, 2, 16].randomElement(using: &random)!
        if chance(40) { drawHistory(&random) }
        logsTime = chance(50)
        drawChecks()
        drawReadFaults()
    }

    /// Call it last, since it shrinks the caches, which would hide the faults.
    mutating func drawReadFaults() {
        var random = SplitMix64(seed: seed ^ 0xe10)
        failsReads = Int.random(in: 0..<3, using: &random) == 0
        if failsReads { engineOptions.blockCacheBytes = min(engineOptions.blockCacheBytes, 8 << 10) }
    }

    mutating func drawChecks() {
        var random = SplitMix64(seed: seed ^ 0xc4ec)
        nodeOptions.checkInterval = .seconds([0, 1, 1, 3].randomElement(using: &random)!)
        nodeOptions.checkStepBytes = [1 << 10, 8 << 10, 256 << 10].randomElement(using: &random)!
        requestsChecks = Bool.random(using: &random)
    }

    /// Limits that a run may reach, by age, by size and by the number of tables.
    mutating func drawHistory(_ random: inout SplitMix64) {
        var history = HistoryOptions()
        history.maxAge = .seconds([2, 3_600, 3_600].randomElement(using: &random)!)
        history.maxBytes = [2 << 10, 20 << 10, 1 << 20, 1 << 30].randomElement(using: &random)!
        history.maxTables = [2, 32].randomElement(using: &random)!
        engineOptions.history = history
    }
}
