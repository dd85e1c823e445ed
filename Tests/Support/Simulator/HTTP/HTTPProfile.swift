import NIOCore
import VikGateway
import VikNode
import VikStorage
import VikTestSupport
import VikWire

/// The clients and limits of a run through the gateway. A plain value, drawn from the seed.
struct HTTPProfile: Sendable {
    var gateway = GatewayOptions()
    var writers = 3
    var watchers = 6
    /// How many keys one client writes, deletes and lets expire in bulk.
    var bulkKeys = 60
    var maxValueBytes = 2_000
    /// The faults spare the network and the disks, so promises about time apply throughout.
    var isTimely = false
    /// The level at which the cluster starts, and whether the operator lets it rise during the run.
    var firstLevel = Level.newest
    var raisesLevel = false
    /// The chance, in percent, that a disk is filled to its reserve for a while.
    var fullDiskChance = 0
    /// Whether the bulk writer sets TTLs again while its first keys are overdue.
    var outrunsExpiry = false
    /// Whether some writes travel in groups.
    var groupsWrites = false
    /// Whether the clients are those of ``TokenWorkload``.
    var usesTokens = false
    /// Whether the first node announces a root token when the cluster is founded.
    var hasRootToken = false
}

extension NodeOptions {
    /// Keeps no flushed entries, so that a watcher's position is gone at this node although others have it.
    var withoutHistory: NodeOptions {
        var options = self
        options.logTailEntries = 0
        options.watchHistory = 0
        return options
    }
}

extension SimulationProfile {
    /// The profile for a seed whose clients speak HTTP.
    ///
    /// - Parameter clients: replaces the seed's clients, for a scenario. The run then has no faults.
    init(httpSeed seed: UInt64, clients: HTTPProfile? = nil) {
        var random = SplitMix64(seed: seed ^ 0x6a7e_3a7e)
        self.init(seed: seed, nodeCount: [3, 3, 3, 3, 5, 1].randomElement(using: &random)!)
        func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }
        func pick<Value>(_ values: Value...) -> Value { values.randomElement(using: &random)! }
        var http = HTTPProfile()
        drawChecks()

        faultyTime = .random(in: 5_000_000...9_000_000, using: &random)
        pauseTime = 100_000...3_000_000
        faultPause = 400_000...1_500_000
        http.isTimely = clients?.isTimely ?? chance(65)
        if http.isTimely {
            faults = pick([.handOver], [.pause], [.crash, .stop, .pause, .handOver], [])
            if faults == [.handOver] { faultPause = 300_000...700_000 }
            hasSlowJobs = false
            syncTime = 100...1_000
        } else {
            let possible: [Fault] = [
                .crash, .leave, .stop, .pause, .slowDisk, .isolate, .split, .cutAppends, .handOver, .hungLane,
                .slowLane,
            ]
            faults = possible.filter { _ in chance(50) }
            lossChance = pick(0, 0, 30)
            duplicationChance = pick(0, 20)
            delay = pick(50...400, 500...5_000)
            http.fullDiskChance = chance(30) ? 80 : 0
        }
        usesCodec = chance(50)
        if chance(25) {
            http.firstLevel = .oldest
            http.raisesLevel = chance(60)
        }

        switch Int.random(in: 0..<10, using: &random) {
        case 0:
            http.bulkKeys = pick(3_000, 6_000)
            http.watchers = 6
        case 1:
            http.watchers = 300
            http.writers = 1
            http.maxValueBytes = 20_000
        case 2:
            http.watchers = 20
            http.maxValueBytes = 150_000
        case 3:
            http.bulkKeys = 1_000
            http.watchers = 30
        default:
            http.watchers = .random(in: 3...12, using: &random)
            http.writers = pick(2, 5)
        }
        if seed % 20 == 1 {
            http.bulkKeys = 6_000
            http.watchers = 6
            http.maxValueBytes = 2_000
        }
        http.groupsWrites = seed % 3 == 2
        if seed % 5 == 0 {
            http.usesTokens = true
            http.hasRootToken = seed % 10 == 0
            http.firstLevel = .newest
        }
        if let clients {
            http = clients
            faults = []
        }
        http.gateway.adminAccess = .everyone
        for number in 1...nodeCount { http.gateway.browserRules.addHost(of: "node\(number):8080") }
        http.gateway.maxConnections = 600
        http.gateway.maxUnsentBytes = pick(1 << 20, 4 << 20)
        http.gateway.limits.maxEtcdTransactionOperations = 1_000
        http.gateway.limits.maxRangeBytes = 64 << 10
        http.gateway.limits.idempotencyMemory.maxAge = .seconds(15)
        http.gateway.limits.idempotencyMemory.minAge = .seconds(4)
        http.gateway.forwardsWrites = chance(30)
        http.gateway.commitTimeout = .milliseconds(3_400)
        http.gateway.answerTimeout = .seconds(5)
        self.http = http

        nodeOptions.heldLevel = http.firstLevel
        nodeOptions.requestWait = 300
        nodeOptions.pinTimeout = 500
        nodeOptions.sweepInterval = 100
        nodeOptions.maxRecordsPerEntry = http.bulkKeys > 1_000 ? pick(8, 8, 1_000) : pick(20, 1_000)
        // This lets a backlog of expiry meet faults, even in a small sample of seeds.
        if seed % 20 == 1 { nodeOptions.maxRecordsPerEntry = 8 }
        nodeOptions.maxApplyEntries = 64
        nodeOptions.minFreeBytes = pick(256 << 10, 1 << 20)
        engineOptions.space = SpaceBudget(reserve: nodeOptions.minFreeBytes)
        nodeOptions.logTailEntries = pick(20, 1_000)
        nodeOptions.logTailBytes = pick(8 << 10, 1 << 20)
        nodeOptions.logRetentionMaxBytes = pick(64 << 10, 1 << 30)
        nodeOptions.watchHistory = pick(0, 300)
        nodeOptions.snapshotChunkBytes = 64 << 10
        nodeOptions.raft.maxInflightBytes = 1 << 20
        nodeOptions.raft.appendBytes = 64 << 10
        nodeOptions.raft.entryCacheBytes = 256 << 10
        logOptions = LogOptions(segmentBytes: pick(16 << 10, 64 << 10))
        engineOptions.maxUnflushedLogBytes = http.isTimely ? pick(64 << 10, 512 << 10) : 32 << 10
        engineOptions.blockCacheBytes = 1 << 20
        // The engine must keep up, or its stalls would count as lateness.
        engineOptions.memtableMaxBytes = http.isTimely ? 1 << 20 : 128 << 10
        engineOptions.maxTableBytes = 256 << 10
        engineOptions.mergeSliceBytes = 1 << 20
        engineOptions.level1Bytes = 512 << 10
        engineOptions.level0SlowdownTables = 8
        engineOptions.level0StallTables = 12
        if chance(90) { drawHistory(&random) }
        if !http.isTimely, clients == nil { drawReadFaults() }
    }
}
