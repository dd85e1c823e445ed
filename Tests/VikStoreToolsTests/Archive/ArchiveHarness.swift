import NIOCore
import Testing
import VikPlatform
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// Archivers between a ``ModelCluster`` and a directory in memory, with a clock of their own and calls that may fail,
/// take long or take effect late.
///
/// `@unchecked Sendable`: everything runs on the test's thread. The archivers' threads are played by nesting.
final class ArchiveHarness: ArchiveSource, ArchiveStorage, @unchecked Sendable {
    private static let start: UInt64 = 1_800_000_000

    var cluster: ModelCluster
    let disk = MemoryFileSystem()
    var options = ArchiveOptions()
    var random: SplitMix64
    /// The percentage of calls that go wrong.
    var faults = 0
    var rejectsBackups = false
    var rejectsDeletions = false
    /// Whether each report is checked by restoring its index.
    var checksReports = false
    /// Where the archive is. Another path stands for a disk that is not mounted.
    var root = "/archive"
    /// Called while a file is being uploaded.
    var duringUpload: () throws -> Void = {}
    /// Added to the archivers' wall clock.
    var clockError: UInt64 = 0
    /// Added to the wall clocks of both the cluster and the archivers.
    var clockJump: Int = 0
    private(set) var archivers: [Archiver] = []
    private(set) var events: [Archiver.Event] = []
    private(set) var reported: LogIndex = 0
    private(set) var reportedBackup: FullBackupReport?
    private(set) var opened: [String] = []
    private(set) var now = Duration.zero
    private var lateCalls: [() -> Void] = []
    private var busy: Set<Thread> = []

    private struct Thread: Hashable {
        let archiver: Int
        let worker: Archiver.Worker
    }

    init(seed: UInt64) throws {
        cluster = try ModelCluster(seed: seed)
        random = SplitMix64(seed: ~seed)
        options.interval = .seconds(2)
        options.backupInterval = .seconds(15)
        options.retention = .seconds(30)
        options.maxRunBytes = 1_500
        options.reviewInterval = .seconds(20)
        options.checkInterval = .seconds(5)
        try disk.createDirectory(root)
    }

    var time: UnixTime { UnixTime(seconds: UInt64(Int(Self.start) + clockJump + Int(now.components.seconds))) }
    var directory: DirectoryStorage { DirectoryStorage(root, fileSystem: disk) }

    func draw(_ range: ClosedRange<Int>) -> Int { .random(in: range, using: &random) }

    /// Replaces the running archivers, which get no chance to finish anything.
    func start(archivers count: Int = 1) {
        archivers = (0..<count).map { _ in
            Archiver(
                from: self, to: self, options: options, seed: random.next(),
                clock: { [self] in (now, time.adding(.seconds(clockError))) }, notify: { [self] in events.append($0) })
        }
    }

    /// Breaks the cycles between the harness and its archivers.
    func shutDown() {
        archivers = []
        lateCalls = []
        duringUpload = {}
    }

    /// - Parameter writes: the most entries in each quarter of a second.
    func run(seconds: Int, writes: Int = 0) throws {
        for _ in 0..<4 * seconds {
            now += .milliseconds(250)
            for _ in 0..<draw(0...writes) { try cluster.write(at: time) }
            if !lateCalls.isEmpty, draw(0...9) == 0 { lateCalls.removeFirst()() }
            var rounds = 0
            while try takeSteps() {
                rounds += 1
                try #require(rounds < 1_000, "the archiver spins")
            }
        }
    }

    /// Lets each thread that is not inside a step take one.
    ///
    /// - Returns: whether any did.
    func takeSteps() throws -> Bool {
        var hasWorked = false
        for (position, archiver) in archivers.enumerated() {
            for worker in Archiver.Worker.allCases {
                let thread = Thread(archiver: position, worker: worker)
                guard busy.insert(thread).inserted else { continue }
                defer { busy.remove(thread) }
                if try archiver.takeStep(of: worker) { hasWorked = true }
            }
        }
        return hasWorked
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
        guard !rejectsBackups else { throw .cluster("another backup is running") }
        var bytes = try attempt { [self] in try! cluster.backup(at: time) }
        if draw(0...99) < faults { bytes.moveWriterIndex(to: draw(0...bytes.writerIndex - 1)) }
        return { bytes.readSlice(length: min(bytes.readableBytes, 500))! }
    }

    func archivedIndex() -> LogIndex? { reported }

    func send(_ report: ArchiveReport) throws(ArchiveError) {
        if checksReports { #expect(throws: Never.self) { try restore(.index(report.index)) } }
        try attempt { [self] in
            guard report.cluster == cluster.id else { return }
            reported = max(reported, report.index)
            reportedBackup = report.backup
            try! cluster.append(Proposal(ArchiveCommand.archived(through: report.index, backup: reportedBackup)))
        }
    }

    func withdrawReports(of id: ClusterID) throws(ArchiveError) {
        guard draw(0...99) >= faults else { throw .cluster("an injected fault") }
        if id == cluster.id { reported = 0 }
    }

    // MARK: The archive

    func clusters() throws(ArchiveError) -> [ClusterID] { try directory.clusters() }

    func list(_ cluster: ClusterID, visit: (String, Int?) -> Void) throws(ArchiveError) {
        let paths = try attempt { [self] () throws(ArchiveError) in try directory.paths(of: cluster) }
        let sizes = try directory.sizes(of: paths)
        for path in paths.shuffled(using: &random) { visit(path, sizes[path]) }
    }

    func sizes(of paths: [String]) throws(ArchiveError) -> [String: Int] {
        try attempt { [self] () throws(ArchiveError) in try directory.sizes(of: paths) }
    }

    func open(_ path: String) throws(ArchiveError) -> Bytes {
        opened.append(path)
        // rclone 1.60 prints nothing, and succeeds, if a server rejects its first request.
        guard draw(0...99) >= faults else { return { ByteBuffer() } }
        let next = try directory.open(path)
        return { [self] () throws(ArchiveError) in
            guard draw(0...99) >= faults else { throw .storage("an injected fault") }
            return try next()
        }
    }

    func create(_ path: String, from next: Bytes) throws(ArchiveError) {
        var whole = ByteBuffer()
        while case let piece = try next(), piece.readableBytes > 0 { whole.writeImmutableBuffer(piece) }
        #expect(throws: Never.self) { try duringUpload() }
        try attempt { [self] () throws(ArchiveError) in
            #expect(disk.contents(of: "\(root)/\(path)") == nil, "nothing is overwritten")
            try directory.create(path) { exchange(&whole, with: ByteBuffer()) }
        }
    }

    func remove(_ paths: [String]) throws(ArchiveError) {
        guard !rejectsDeletions else { throw .storage("access denied") }
        try attempt { [self] () throws(ArchiveError) in try directory.remove(paths) }
    }

    // MARK: Checks

    /// Of the backups and runs.
    var paths: [String] {
        get throws { try directory.clusters().flatMap(directory.paths).filter { RetentionRecord(path: $0) == nil } }
    }
    var catalog: ArchiveCatalog { get throws { try directory.catalog(of: cluster.id) } }
    var backupCount: Int { events.count { if case .backedUp = $0 { true } else { false } } }

    func truncate(_ file: ArchiveFile, to size: UInt64 = 0) throws {
        try disk.open("\(root)/\(file.path)", .readWrite).truncate(to: size)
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
        var summary = ArchiveSummary(of: cluster.id)
        for file in try catalog.files.shuffled(using: &random) { summary.add(file) }
        try #require(summary.periods.map { $0.first...$0.last.index } == periods.map { $0.first...$0.last.index })
        for period in periods {
            for index in [period.last.index, LogIndex(draw(Int(period.first)...Int(period.last.index)))] {
                try #require(try restore(.index(index)) == index)
            }
            guard period.firstTime <= period.lastTime else { continue }
            let time = UnixTime(
                seconds: .random(in: period.firstTime.seconds...period.lastTime.seconds, using: &random))
            let index = try restore(.time(time))
            let end = cluster.labels.first { $0.time >= time }!.index - 1
            try #require(index <= end)
            let skipped = cluster.log.entries[Int(index)..<Int(end)]
            try #require(skipped.allSatisfy { !$0.needsBackup || Proposal($0.kind, $0.payload).renewsLeases })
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

extension DirectoryStorage {
    func paths(of cluster: ClusterID) throws(ArchiveError) -> [String] {
        var paths: [String] = []
        try list(cluster) { path, _ in paths.append(path) }
        return paths.sorted()
    }
}

/// Three backups, none of which has expired.
func withFilledArchive(_ body: (ArchiveHarness) throws -> Void) throws {
    try withArchive { harness in
        harness.options.retention = .seconds(1_000)
        harness.start()
        try harness.run(seconds: 38, writes: 2)
        try harness.run(seconds: 3)
        try #require(try harness.catalog.periods.map(\.backups.count) == [3])
        try body(harness)
    }
}
