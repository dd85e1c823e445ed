import FoundationEssentials
import Glibc
import NIOCore
import Synchronization
import VikDB
import VikWire

/// The log and the engine of a node, without the node. A write goes into the log and then into the engine, on the
/// calling thread; flushes and merges run on one background thread. Any thread may use a store.
///
/// Threads that write at the same time form a group: one of them writes for all that are waiting, with one record and
/// one fdatasync. Each thread waits for its own write, so the number of threads bounds a group.
final class LocalStore: Sendable {
    private static let term: Term = 1
    private static let replayBytes = 4 << 20
    /// How long a stalled writer, or a thread that waits for background jobs, sleeps between checks.
    private static let stallPause: TimeAmount = .microseconds(100)
    /// During a slowdown, a writer sleeps this long for every ``slowdownBytes``, which allows 16 MiB per second. This
    /// fixed rate stands in for a node's admission control, which adapts its pace to the flushes and merges.
    private static let slowdownPause: TimeAmount = .milliseconds(1)
    private static let slowdownBytes = 16 << 10

    private struct Queue {
        var commands: [ByteBuffer] = []
        /// The total number of commands queued so far.
        var joined = 0
    }

    private struct Writer {
        var lastIndex: LogIndex
        /// How many of the queued commands are written.
        var written = 0
        var failure: StorageError?
        /// Bytes written that throttling has not yet accounted for.
        var unpaidBytes = 0
        var heldBack = HeldBack()
        /// The group being written. Kept between groups to reuse its memory.
        var group: [ByteBuffer] = []
    }

    private enum Background {
        case idle
        case running
        case failed(StorageError)
    }

    private let files: CountingFileSystem
    private let log: LogStore
    private let engine: Engine
    private let executor = ThreadExecutor()
    private let queue = Mutex(Queue())
    private let writer: Mutex<Writer>
    private let background = Mutex(Background.idle)

    /// Opens the store in `directory`, or creates an empty one.
    static func open(in directory: String, _ options: EngineOptions) throws(StorageError) -> LocalStore {
        let files = CountingFileSystem(logDirectory: logDirectory(directory))
        let recovered = try OpenedNode.open(
            logDirectory: logDirectory(directory), tableDirectory: tableDirectory(directory), fileSystem: files,
            logOptions: LogOptions(), engineOptions: options)
        if recovered.state.hardState.term < Self.term { try recovered.log.save(HardState(term: Self.term)) }
        let store = LocalStore(files, recovered)
        try store.replay()
        return store
    }

    /// Removes what `open` created in `directory`, and nothing else.
    static func remove(from directory: String) throws {
        for path in [logDirectory(directory), tableDirectory(directory)] where access(path, F_OK) == 0 {
            try FileManager.default.removeItem(atPath: path)
        }
    }

    // A node's directories never have these names by accident.
    private static func logDirectory(_ directory: String) -> String { directory + "/vikbench-log" }
    private static func tableDirectory(_ directory: String) -> String { directory + "/vikbench-tables" }

    private init(_ files: CountingFileSystem, _ recovered: OpenedNode) {
        self.files = files
        log = recovered.log
        engine = recovered.engine
        writer = Mutex(Writer(lastIndex: recovered.state.lastIndex))
    }

    /// Replays and flushes the entries that are only in the log, as RocksDB does when it opens a store.
    private func replay() throws(StorageError) {
        let last = writer.withLock(\.lastIndex)
        while engine.appliedIndex < last {
            try waitWhileStalled()
            let first = engine.appliedIndex + 1
            _ = try engine.apply(try log.read(from: first, through: last, maxBytes: Self.replayBytes))
            try startBackgroundJob()
        }
        engine.requestFlush()
        try settle()
    }

    /// Stops the background thread and closes the log. The store must not be used afterwards.
    func close() throws(StorageError) {
        executor.shutdown()
        try log.close()
    }

    // MARK: Writing

    /// Returns once the command is in the log and applied. With `isSynced` it is durable too.
    func write(_ command: ByteBuffer, isSynced: Bool) throws(StorageError) {
        let place = queue.withLock { queue in
            queue.commands.append(command)
            queue.joined += 1
            return queue.joined
        }
        try writer.withLock { writer throws(StorageError) in
            if let failure = writer.failure { throw failure }
            // Another thread may have written this command with its group.
            guard writer.written < place else { return }
            do throws(StorageError) {
                try writeGroup(&writer, isSynced: isSynced)
            } catch {
                writer.failure = error
                throw error
            }
        }
    }

    private func writeGroup(_ writer: inout Writer, isSynced: Bool) throws(StorageError) {
        try waitForBackground(&writer)
        writer.group.removeAll(keepingCapacity: true)
        queue.withLock { swap(&$0.commands, &writer.group) }
        let entries = Entry.batch(
            from: writer.lastIndex + 1, term: Self.term, kind: .command, payloads: writer.group)
        writer.unpaidBytes += writer.group.reduce(0) { $0 + $1.readableBytes }
        try log.append(entries)
        if isSynced { try log.sync() }
        _ = try engine.apply(entries)
        writer.lastIndex += entries.count
        writer.written += entries.count
        try startBackgroundJob()
    }

    private func waitWhileStalled() throws(StorageError) {
        while engine.isStalled {
            try startBackgroundJob()
            sleepThread(for: Self.stallPause)
        }
    }

    /// Waits while the engine is stalled. During a slowdown, sleeps in proportion to the bytes already written.
    private func waitForBackground(_ writer: inout Writer) throws(StorageError) {
        while true {
            switch engine.pressure {
            case .none:
                writer.unpaidBytes = 0
                return
            case .slowdown:
                guard writer.unpaidBytes >= Self.slowdownBytes else { return }
                writer.heldBack.slowed += Self.sleep(Self.slowdownPause)
                writer.unpaidBytes -= Self.slowdownBytes
            case .stall:
                writer.heldBack.stalled += Self.sleep(Self.stallPause)
            }
            try startBackgroundJob()
        }
    }

    /// - Returns: how long the sleep took.
    private static func sleep(_ pause: TimeAmount) -> TimeAmount {
        let start = MonotonicClock.now
        sleepThread(for: pause)
        return MonotonicClock.now - start
    }

    // MARK: Background

    /// Starts the next background job if one is due and none is running. One thread at a time may call it.
    private func startBackgroundJob() throws(StorageError) {
        let isIdle = try background.withLock { background throws(StorageError) in
            switch background {
            case .idle: return true
            case .running: return false
            case .failed(let error): throw error
            }
        }
        guard isIdle, let job = engine.takeBackgroundJob() else { return }
        // The log does not need entries that are flushed; a node drops them too.
        log.allowDiscard(through: engine.flushed.index)
        background.withLock { $0 = .running }
        executor.submit(.background) { [self] in
            let outcome: Background
            do throws(StorageError) {
                try job.run()
                try log.removeDiscarded()
                outcome = .idle
            } catch {
                outcome = .failed(error)
            }
            background.withLock { $0 = outcome }
        }
    }

    /// Waits until all due flushes and merges are done. No thread may write in the meantime.
    func settle() throws(StorageError) {
        while true {
            try startBackgroundJob()
            if case .idle = background.withLock({ $0 }) { return }
            sleepThread(for: Self.stallPause)
        }
    }

    // MARK: Reading

    func view() -> EngineView { engine.view() }

    /// How long writers have been throttled since the store was opened.
    var heldBack: HeldBack { writer.withLock(\.heldBack) }

    /// Bytes written to the log and to tables since the store was opened.
    var written: (log: Int, tables: Int) { files.written }

    /// The disk space used by the log and the tables, in bytes.
    var size: (log: Int, tables: Int) {
        (Int(log.bytesOnDisk), Int(engine.statistics.tableBytes))
    }
}

/// How long writers slept because flushes and merges were behind, in nanoseconds.
struct HeldBack: Sendable {
    var slowed: TimeAmount = .zero
    var stalled: TimeAmount = .zero
}
