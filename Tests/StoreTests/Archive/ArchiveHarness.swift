import NIOCore
import Testing
import VikDB
import VikTestSupport
import VikWire

/// Archivers between a ``ModelCluster`` and a directory in memory, with a clock of their own and calls that may fail,
/// take long or take effect late.
///
/// `@unchecked Sendable`: everything runs on the test's thread. The archivers' two threads are played by nesting.
final class ArchiveHarness: ArchiveSource, ArchiveStorage, @unchecked Sendable {
    private static let start: UInt64 = 1_800_000_000

    var cluster: ModelCluster
    let disk = MemoryFileSystem()
    var options = ArchiveOptions()
    var random: SplitMix64
    /// The percentage of calls that go wrong.
    var faults = 0
    var refusesBackups = false
    /// Added to the archivers' wall clock.
    var clockError: UInt64 = 0
    /// Added to the wall clocks of both the cluster and the archivers.
    var clockJump: UInt64 = 0
    private(set) var archivers: [Archiver] = []
    private(set) var events: [Archiver.Event] = []
    private(set) var reported: LogIndex = 0
    private(set) var now = Duration.zero
    private var lateCalls: [() -> Void] = []
    /// The threads that are inside a step, as twice the archiver's position, plus one for upkeep.
    private var busy: Set<Int> = []

    init(seed: UInt64) throws {
        cluster = try ModelCluster(seed: seed)
        random = SplitMix64(seed: ~seed)
        (options.interval, options.backupInterval, options.retention) = (.seconds(2), .seconds(15), .seconds(30))
        (options.maxRunBytes, options.reviewInterval) = (1_500, .seconds(20))
    }

    var time: UnixTime { UnixTime(seconds: Self.start + clockJump + UInt64(now.components.seconds)) }
    var directory: DirectoryStorage { DirectoryStorage("/archive", fileSystem: disk) }

    func draw(_ range: ClosedRange<Int>) -> Int { .random(in: range, using: &random) }

    /// Replaces the running archivers, which get no chance to finish anything.
    func start(archivers count: Int = 1) {
        archivers = (0..<count).map { _ in
            Archiver(
                from: self, to: self, options: options, seed: random.next(),
                clock: { [self] in (now, time.adding(seconds: clockError)) }, notify: { [self] in events.append($0) })
        }
    }

    /// Breaks the cycles between the harness and its archivers.
    func shutDown() { (archivers, lateCalls) = ([], []) }

    /// - Parameter writes: the most entries in each quarter of a second.
    func run(seconds: Int, writes: Int = 0) throws {
        for _ in 0..<4 * seconds {
            now += .milliseconds(250)
            for _ in 0..<draw(0...writes) { try cluster.write(at: time) }
            if !lateCalls.isEmpty, draw(0...9) == 0 { lateCalls.removeFirst()() }
            for thread in 0..<2 * archivers.count where busy.insert(thread).inserted {
                defer { busy.remove(thread) }
                let archiver = archivers[thread / 2]
                var steps = 0
                while thread % 2 == 0 ? try archiver.followLog() : archiver.keepUp() {
                    steps += 1
                    try #require(steps < 1_000, "the archiver spins")
                }
            }
        }
    }

    /// Makes a call, which may fail before or after it takes effect, or let the other threads run for a while.
    private func attempt<Value>(_ call: @escaping () throws(ArchiveError) -> Value) throws(ArchiveError) -> Value {
        guard draw(0...99) < faults else { return try call() }
        switch draw(0...4) {
        case 0: break
        case 1: _ = try call()
        case 2: lateCalls.append { _ = try? call() }
        default:
            let value = try call()
            #expect(throws: Never.self) { try run(seconds: draw(1...4), writes: 1) }
            return value
        }
        throw .storage("an injected fault")
    }

    // MARK: The cluster

    func entries(after index: LogIndex?) throws(ArchiveError) -> (page: EntryRun, newest: LogIndex)? {
        try attempt { [self] in cluster.page(after: index, limit: draw(1...20)).map { ($0, cluster.last) } }
    }

    func backup() throws(ArchiveError) -> ArchiveStorage.Bytes {
        guard !refusesBackups else { throw .cluster("another backup is running") }
        var bytes = try attempt { [self] in try! cluster.backup(at: time) }
        if draw(0...99) < faults { bytes.moveWriterIndex(to: draw(0...bytes.writerIndex - 1)) }
        return { bytes.readSlice(length: min(bytes.readableBytes, 500))! }
    }

    func report(_ id: ClusterID, archivedThrough index: LogIndex) throws(ArchiveError) {
        try attempt { [self] in
            guard id == cluster.id else { return }
            reported = max(reported, index)
            try! cluster.append(Proposal(ArchiveCommand.archived(through: index)))
        }
    }

    // MARK: The archive

    func list(_ folder: ClusterID?) throws(ArchiveError) -> [String] {
        try attempt { [self] () throws(ArchiveError) in try directory.list(folder) }
    }

    func open(_ path: String) throws(ArchiveError) -> Bytes { try directory.open(path) }

    func create(_ path: String, from next: Bytes) throws(ArchiveError) {
        var whole = ByteBuffer()
        while case let piece = try next(), piece.readableBytes > 0 { whole.writeImmutableBuffer(piece) }
        try attempt { [self] () throws(ArchiveError) in
            #expect(!disk.exists("/archive/" + path), "nothing is overwritten")
            try directory.create(path) { exchange(&whole, with: ByteBuffer()) }
        }
    }

    func remove(_ paths: [String]) throws(ArchiveError) {
        try attempt { [self] () throws(ArchiveError) in try directory.remove(paths) }
    }

    // MARK: Checks

    var paths: [String] { get throws { try directory.list(nil) } }

    var catalog: ArchiveCatalog {
        get throws {
            ArchiveCatalog.all(in: try paths).first { $0.cluster == cluster.id } ?? ArchiveCatalog(of: cluster.id)
        }
    }

    func reader(of storage: (any ArchiveStorage)? = nil) throws -> ArchiveReader {
        ArchiveReader(
            try catalog, in: storage ?? directory, options: .tiny, scratch: { MemoryFileSystem() }, report: { _ in })
    }

    /// Restores a point, compares it with the model, and returns its index.
    @discardableResult
    func restore(_ point: HistoryPoint?) throws -> LogIndex {
        var reader = try reader()
        let state = try reader.state(at: point)
        try #require(try state.stateHash() == cluster.hashes[Int(state.last.index)], "at \(state.last.index)")
        return state.last.index
    }

    /// Whatever the archive offers is restored exactly, and that includes what the cluster was told.
    func checkOffers() throws {
        let periods = try catalog.periods
        try #require(periods.last?.last.index ?? 0 >= reported)
        for period in periods {
            for index in [period.last.index, LogIndex(draw(Int(period.first)...Int(period.last.index)))] {
                try #require(try restore(.index(index)) == index)
            }
            guard period.firstTime <= period.lastTime else { continue }
            let time = UnixTime(
                seconds: .random(in: period.firstTime.seconds...period.lastTime.seconds, using: &random))
            try #require(try restore(.time(time)) == cluster.labels.first { $0.time >= time }!.index - 1)
        }
    }

    /// Ends the faults, after which every write must reach the archive.
    func checkRecovery() throws {
        faults = 0
        try run(seconds: 125)
        try checkOffers()
        try #require(try restore(nil) >= cluster.lastWrite && reported >= cluster.lastWrite)
        try #require(try reader().verify().problems == [])
    }
}

func withArchive(seed: UInt64 = 1, _ body: (ArchiveHarness) throws -> Void) throws {
    let harness = try ArchiveHarness(seed: seed)
    defer { harness.shutDown() }
    try body(harness)
}
