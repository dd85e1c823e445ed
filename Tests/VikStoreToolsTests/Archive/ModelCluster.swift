import NIOCore
import VikNode
import VikStorage
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// A cluster with random entries of every kind, which remembers the hash of each of its states.
struct ModelCluster {
    let id: ClusterID
    private(set) var log = TestLog()
    /// By index.
    private(set) var hashes: [UInt64] = [0]
    private(set) var labels: [(index: LogIndex, time: UnixTime)] = []
    /// The log has discarded the entries up to this one.
    var base: LogIndex = 0
    private let engine: Engine
    private var level = Level.tokens
    private var random: SplitMix64

    init(seed: UInt64) throws {
        random = SplitMix64(seed: seed)
        id = ClusterID(using: &random)
        engine = try Engine.open()
        try appendConfiguration()
    }

    var last: LogIndex { LogIndex(log.entries.count) }
    var lastWrite: LogIndex { log.entries.last(where: \.needsBackup)!.index }

    mutating func append(_ proposal: Proposal) throws {
        try log.append(proposal.payload, kind: proposal.kind)
        try log.bringUp(engine)
        while let job = engine.takeBackgroundJob() { try job.run() }
        hashes.append(try engine.view().stateHash())
    }

    private mutating func appendConfiguration() throws {
        let member = Member(id: MemberID(rawValue: 1), store: .zero, address: "a:1", nodeName: "a")
        try append(Proposal(.configuration, Configuration(clusterID: id, members: [member], level: level).encoded()))
    }

    /// Appends one random entry, after a label if the second is new.
    mutating func write(at time: UnixTime) throws {
        if labels.last?.time != time {
            try append(Proposal(HistoryCommand.label(time, limit: 20)))
            labels.append((last, time))
        }
        let model = log.model.cluster
        func key(_ random: inout SplitMix64) -> [UInt8] { [.random(in: 97...110, using: &random)] }
        func value(_ random: inout SplitMix64) -> [UInt8] { Array("\(Int.random(in: 0...999, using: &random))".utf8) }
        switch Int.random(in: 0..<20, using: &random) {
        case 0:
            level = Level(ofVersion: level.rawValue + 1)
            try appendConfiguration()
        case 1: try append(Proposal(TokenCommand.random(&random)))
        case 2: try append(Proposal(CleanupEntry.everything))
        case 3, 4: try append(Proposal(ClockEntry.random(on: model, in: log.term, &random)))
        case 5, 6: try append(Proposal(LeaseCommand.random(on: model, &random)))
        case 7..<14: try append(Proposal(Transaction.random(on: model, key: key, value: value, &random)))
        default: try append(Proposal(.command, Command.put(key: key(&random), value: value(&random))))
        }
    }

    func page(after requested: LogIndex?, limit: Int) -> EntryRun? {
        let index = min(requested ?? last, last)
        guard index >= base else { return nil }
        let previous = log.entries[Int(index) - 1]
        var run = EntryRun(
            clusterID: id, after: LogPlace(term: previous.term, index: index), checksum: previous.checksum)
        for entry in log.entries.dropFirst(Int(index)).prefix(limit) { run.append(entry) }
        return run
    }

    func backup(at time: UnixTime) throws -> ByteBuffer {
        let stream = BackupStream(
            engine.snapshotReader(), BackupHeader(clusterID: id, time: time, isStale: false),
            term: log.entries.last!.term, transfer: 7, chunkBytes: 200)
        var bytes = ByteBuffer()
        while true {
            let draft = try stream.next()
            bytes.writeImmutableBuffer((0..<draft.count).compactMap(draft.encode)[0])
            if draft.isLast { return bytes }
        }
    }
}
