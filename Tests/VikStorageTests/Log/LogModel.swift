import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A model of the log: synced entries, unsynced appends that a crash may cut anywhere, and a base that moves only as
/// far as permitted.
struct LogModel {
    /// All durable entries from entry 1 on, including discarded ones.
    private(set) var synced: [Entry] = []
    /// The base of the log when it was last checked; it never goes back.
    private(set) var base = LogBase()
    /// The highest index that the base may have.
    private(set) var discardable: LogIndex = 0
    /// Appends since the last sync.
    private var group: [[Entry]] = []
    private(set) var hardState = HardState()
    /// A hard state that a crash may or may not have kept from being saved.
    var pendingHardState: HardState?
    private var counter: UInt64 = 0
    private var term: Term = 1

    var entries: [Entry] { group.reduce(synced, superseded) }
    var lastIndex: LogIndex { LogIndex(entries.count) }

    private func superseded(_ log: [Entry], by append: [Entry]) -> [Entry] {
        log.prefix(Int(append[0].index - 1)) + append
    }

    /// Makes new entries. Some of them supersede others, and sometimes the term rises in between.
    mutating func makeEntries(
        count: Int, maxPayload: Int, using generator: inout some RandomNumberGenerator
    ) -> [Entry] {
        var first = lastIndex + 1
        if first > base.index + 1, Int.random(in: 0..<5, using: &generator) == 0 {
            first -= Int.random(in: 1...min(8, first - base.index - 1), using: &generator)
            term += 1
        }
        return (0..<UInt64(count)).map { offset in
            counter += 1
            if Int.random(in: 0..<10, using: &generator) == 0 { term += 1 }
            let size = Int.random(in: 0...maxPayload, using: &generator)
            var payload = ByteBuffer(integer: counter)
            payload.writeRepeatingByte(UInt8(truncatingIfNeeded: counter), count: size)
            let kind: EntryKind = Int.random(in: 0..<12, using: &generator) == 0 ? .configuration : .command
            return Entry(index: first + Int(offset), term: term, kind: kind, payload: payload)
        }
    }

    mutating func append(_ entries: [Entry]) {
        group.append(entries)
    }

    mutating func sync() {
        synced = entries
        group = []
    }

    mutating func save(_ state: HardState) {
        hardState = state
        pendingHardState = nil
    }

    mutating func allowDiscard(through index: LogIndex) {
        discardable = max(discardable, index)
    }

    /// Checks the base of `store` and adopts it.
    mutating func follow(_ store: LogStore, _ context: Comment) {
        let found = store.base
        #expect(found.index >= base.index && found.index <= discardable, context)
        #expect(Self.term(before: found.index + 1, in: entries) == found.term, context)
        base = found
    }

    private static func term(before index: LogIndex, in log: [Entry]) -> Term {
        index == 1 ? 0 : log[Int(index - 2)].term
    }

    /// Checks that `store` was recovered to a permitted state, and adopts that state.
    mutating func adopt(
        _ store: LogStore, _ recovered: OpenedLog, _ context: Comment
    ) throws(StorageError) {
        let found = try everything(in: store, recovered)
        let discarded = Int(recovered.firstIndex - 1)
        func isFound(_ log: [Entry]) -> Bool {
            log.count == discarded + found.count && log.dropFirst(discarded).elementsEqual(found)
                && Self.term(before: recovered.firstIndex, in: log) == recovered.baseTerm
        }
        var log = synced
        var match = isFound(log) ? log : nil
        for append in group where match == nil {
            for count in 1...append.count where match == nil {
                let candidate = superseded(log, by: Array(append.prefix(count)))
                if isFound(candidate) { match = candidate }
            }
            log = superseded(log, by: append)
        }
        #expect(
            match != nil,
            "\(context): found \(found.count) entries after \(discarded), \(synced.count) were synced")
        #expect(recovered.lastIndex == LogIndex(discarded + found.count), context)
        #expect(LogIndex(discarded) >= base.index && LogIndex(discarded) <= discardable, context)
        #expect(store.base == LogBase(index: recovered.firstIndex - 1, term: recovered.baseTerm), context)
        #expect([hardState, pendingHardState].contains(recovered.hardState), context)
        #expect(recovered.termRuns == Self.termRuns(found), context)
        #expect(recovered.configurations == found.filter { $0.kind == .configuration }, context)
        synced = match ?? synced.prefix(discarded) + found
        group = []
        base = store.base
        discardable = store.base.index
        hardState = recovered.hardState
        pendingHardState = nil
    }

    static func termRuns(_ entries: [Entry]) -> [TermRun] {
        entries.reduce(into: []) { runs, entry in
            if runs.last?.term != entry.term { runs.append(TermRun(firstIndex: entry.index, term: entry.term)) }
        }
    }
}

/// All entries of the log, read in batches.
func everything(in store: LogStore, _ recovered: OpenedLog) throws(StorageError) -> [Entry] {
    var entries: [Entry] = []
    while recovered.firstIndex + entries.count <= recovered.lastIndex {
        let portion = try store.read(
            from: recovered.firstIndex + entries.count, through: recovered.lastIndex, maxBytes: 3000)
        guard !portion.isEmpty else {
            Issue.record("entry \(recovered.firstIndex + entries.count) is not readable")
            break
        }
        entries += portion
    }
    return entries
}

/// The total size of all segment files in bytes.
func segmentBytes(on fileSystem: MemoryFileSystem) throws(StorageError) -> UInt64 {
    guard try fileSystem.exists(logDirectory) else { return 0 }
    var bytes: UInt64 = 0
    for name in try fileSystem.list(logDirectory) where name.hasSuffix(".log") {
        bytes += UInt64(fileSystem.contents(of: logDirectory + "/" + name)!.count)
    }
    return bytes
}

/// A copy of the files in a directory, which tests damage and open.
struct DiskImage {
    var files: [String: [UInt8]]

    init(of fileSystem: MemoryFileSystem) throws {
        files = [:]
        for name in try fileSystem.list(logDirectory) {
            files[name] = fileSystem.contents(of: logDirectory + "/" + name)
        }
    }

    func restored() throws(StorageError) -> MemoryFileSystem {
        let fileSystem = MemoryFileSystem()
        try fileSystem.createDirectory(logDirectory)
        for (name, bytes) in files {
            let file = try fileSystem.open(logDirectory + "/" + name, .create)
            try file.write(ByteBuffer(bytes: bytes), at: 0)
            try file.sync()
        }
        try fileSystem.syncDirectory(logDirectory)
        return fileSystem
    }
}
