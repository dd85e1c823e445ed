import Foundation
import Glibc
import NIOCore
import Testing
import VikNode
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A store among the fixtures: the directories `wal` and `tables`, with their expected contents.
struct FixtureStore {
    static let expectedName = "expected.json"
    static let parts = ["wal", "tables"]

    let folder: URL
    let expected: ExpectedStore

    /// The names of all stores, as `format/store`.
    static let names = Fixtures.folders(prefix: "store-").flatMap { format in
        Fixtures.contents(of: Fixtures.folder(format)).map { format + "/" + $0 }
    }

    init(_ name: String) throws {
        folder = Fixtures.folder(name)
        let json = try Data(contentsOf: folder.appending(path: Self.expectedName))
        expected = try JSONDecoder().decode(ExpectedStore.self, from: json)
    }

    /// Copies the files to `directory`, because the fixtures themselves must not change.
    func copy(to directory: String) throws {
        for part in Self.parts {
            mkdir(directory + "/" + part, 0o700)
            for name in Fixtures.contents(of: folder.appending(path: part)) {
                let bytes = try Data(contentsOf: folder.appending(path: "\(part)/\(name)"))
                try bytes.write(to: URL(filePath: "\(directory)/\(part)/\(name)"))
            }
        }
    }
}

/// An open store, like that of a node before it runs.
struct OpenFixture {
    let identity: LockedStore
    let node: OpenedNode
    var engine: Engine { node.engine }
    var log: LogStore { node.log }
    /// The expected contents of the engine.
    var model = Model()

    /// Small limits, so that a few writes exercise all parts of log and tables.
    static func options(_ compression: BlockCompression = .none, level0MergeTables: Int = 1) -> EngineOptions {
        var options = EngineOptions()
        options.memtableMaxBytes = EngineOptions.minMemtableBytes
        options.blockBytes = 256
        options.blockCacheBytes = 1 << 20
        options.compression = compression
        options.level0MergeTables = level0MergeTables
        options.history = HistoryOptions()
        return options
    }

    /// - Parameter seed: The seed for the id of a new store.
    init(
        _ directory: String, _ options: EngineOptions = options(), fileSystem: any FileSystem, seed: UInt64 = 1
    ) throws {
        let log = directory + "/wal"
        let tables = directory + "/tables"
        var random = SplitMix64(seed: seed)
        identity = try LockedStore.open(
            walDirectory: log, tableDirectory: tables, fileSystem: fileSystem, using: &random)
        node = try OpenedNode.open(
            logDirectory: log, tableDirectory: tables, fileSystem: fileSystem,
            logOptions: LogOptions(segmentBytes: 4_096), engineOptions: options)
    }

    /// All entries of the log.
    func entries() throws -> [Entry] {
        var entries: [Entry] = []
        var next = node.state.baseIndex + 1
        while next <= node.state.lastIndex {
            let read = try log.read(from: next, through: node.state.lastIndex, maxBytes: 1_000)
            try #require(!read.isEmpty)
            entries += read
            next += read.count
        }
        return entries
    }

    /// Applies the log entries that the tables lack.
    func apply(_ entries: [Entry], through last: LogIndex) throws {
        let applied = engine.appliedIndex
        _ = try engine.apply(entries.filter { $0.index > applied && $0.index <= last })
    }

    func hash() throws -> String { String(try engine.view().stateHash(), radix: 16) }
}
