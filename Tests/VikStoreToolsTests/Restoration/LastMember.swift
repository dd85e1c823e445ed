import NIOCore
import Testing
import VikNode
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// The stopped store of one of three members: some of its log is in tables, some was never known to be committed.
struct LastMember {
    static let log = "/data/wal"
    static let tables = "/data/tables"
    static let clusterID = ClusterID(high: 3, low: 4)
    static let logOptions = LogOptions(segmentBytes: 4_096)
    static let committed = 40
    static let last = 52

    let fileSystem = MemoryFileSystem()
    let store: StoreID
    /// Everything in the log, applied.
    let model: Model
    let backup: [UInt8]

    static var engineOptions: EngineOptions {
        var options = EngineOptions.tiny
        options.maxTableBytes = 4_096
        return options
    }

    /// - Parameters:
    ///   - salt: makes another store with other values.
    ///   - removal: the index of an entry that removes this member.
    init(salt: UInt64 = 1, removedAt removal: Int? = nil) throws {
        var random = SplitMix64(seed: salt)
        let identity = try LockedStore.open(
            walDirectory: Self.log, tableDirectory: Self.tables, fileSystem: fileSystem, using: &random)
        store = identity.id
        let members = (1...3).map { number in
            Member(
                id: .founder(address: "node\(number):1"), store: number == 1 ? identity.id : StoreID(using: &random),
                address: "node\(number):1", nodeName: "node\(number)")
        }
        var log = TestLog()
        try log.append(Configuration(clusterID: Self.clusterID, members: members).encoded(), kind: .configuration)
        for number in 2...Self.last {
            switch number % 9 {
            case _ where number == removal:
                let others = Configuration(clusterID: Self.clusterID, members: Array(members.dropFirst()))
                try log.append(others.encoded(), kind: .configuration)
            case 0: try log.delete("key\(number / 2 % 20)")
            case 1:
                let key = Array("key\(number % 20)".utf8)
                try log.append(
                    Transaction(
                        conditions: [.init(key: key, .number(.writes, .greater, [0]))],
                        then: [.put(key: key, value: [1, 2, 3])], otherwise: [.put(key: key, value: [4])]
                    ).encoded(), kind: .transaction)
            default: try log.put("key\(number % 20)", "value \(number) of \(salt)")
            }
        }
        model = log.model
        let node = try OpenedNode.open(
            logDirectory: Self.log, tableDirectory: Self.tables, fileSystem: fileSystem, logOptions: Self.logOptions,
            engineOptions: Self.engineOptions)
        for entry in log.entries { try node.log.append([entry]) }
        try node.log.sync()
        let term = log.entries.last!.term
        try node.log.save(HardState(term: term, vote: members[1].id, commit: LogIndex(Self.committed)))
        _ = try node.engine.apply(Array(log.entries.prefix(Self.committed)))
        let header = BackupHeader(clusterID: Self.clusterID, time: 1_800_000_000, isStale: false)
        let stream = BackupStream(
            node.engine.snapshotReader(), header, term: log.entries[Self.committed - 1].term, transfer: 7,
            chunkBytes: 300)
        var backup: [UInt8] = []
        while true {
            let draft = try stream.next()
            for bytes in (0..<draft.count).compactMap(draft.encode) { backup += bytes.readableBytesView }
            if draft.isLast { break }
        }
        self.backup = backup
        node.engine.requestFlush()
        if let job = node.engine.takeBackgroundJob() { try job.run() }
        try node.log.close()
        withExtendedLifetime(identity) {}
    }

    /// The state in the backup.
    var backedUp: Model {
        get throws {
            let source = try Self.read(fileSystem.copy())
            var model = Model()
            for entry in source.entries.prefix(Self.committed) { try model.apply(entry) }
            return model
        }
    }

    struct Contents {
        var identity: StoreID
        var state: RestoredState
        var entries: [Entry]
        var engine: Engine
    }

    /// Opens a store like a starting node.
    static func read(
        _ fileSystem: MemoryFileSystem, log: String = log, tables: String = tables
    ) throws(StorageError) -> Contents {
        var random = SplitMix64(seed: 99)
        let identity = try LockedStore.open(
            walDirectory: log, tableDirectory: tables, fileSystem: fileSystem, using: &random)
        let node = try OpenedNode.open(
            logDirectory: log, tableDirectory: tables, fileSystem: fileSystem, logOptions: logOptions,
            engineOptions: engineOptions)
        var entries: [Entry] = []
        while node.state.baseIndex + entries.count < node.state.lastIndex {
            entries += try node.log.read(
                from: node.state.baseIndex + entries.count + 1, through: node.state.lastIndex,
                maxBytes: 1 << 20)
        }
        return Contents(identity: identity.id, state: node.state, entries: entries, engine: node.engine)
    }

    /// A reader of `bytes`, which come in pieces of any size.
    static func reader(_ bytes: [UInt8], pieceBytes: Int = 1_000) throws(BackupError) -> BackupReader {
        var offset = 0
        return try BackupReader { () throws(BackupError) in
            let end = min(bytes.count, offset + pieceBytes)
            defer { offset = end }
            return ByteBuffer(bytes: bytes[offset..<end])
        }
    }

    static func verify(_ bytes: [UInt8], pieceBytes: Int = 1_000) throws(BackupError) -> UInt64 {
        var reader = try reader(bytes, pieceBytes: pieceBytes)
        while try reader.next() != nil {}
        return reader.keyCount
    }
}

extension Engine {
    /// Expects the user data and its versions to match the model.
    func expectUserData(of model: Model, _ comment: Comment = "") throws {
        let found = try view().items()
        try #require(found == model.items(from: [], to: []), comment)
        for (key, value) in model.values {
            guard case .value(let stored) = try view().execute(.get(key: key)) else { continue }
            try #require(stored == value, comment)
        }
    }
}
