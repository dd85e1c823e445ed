import Foundation
import NIOCore
import Testing
import VikNetwork
import VikNode
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// Writes a store in memory the way a node does.
final class StoreMaker {
    private static let root = ""
    private let fileSystem = MemoryFileSystem()
    private var store: OpenFixture?
    /// All entries of the log from index 1 on, including discarded ones.
    private var entries: [Entry] = []
    private var hardState = HardState()
    private let seed: UInt64

    private init(seed: UInt64) {
        self.seed = seed
    }

    // MARK: The stores

    /// A cleanly closed node without `-node-id`, with compressed and uncompressed tables on levels 0 and 1.
    static func alone() throws -> StoreMaker {
        let maker = StoreMaker(seed: 1)
        try maker.open(OpenFixture.options(.zlib, level0MergeTables: 2))
        let member = Member(id: .founder(address: ""), store: maker.id, address: "", nodeName: "single-node")
        try maker.save(term: 1, vote: member.id, commit: 0)
        try maker.append(term: 1, [.configuration(of: [member])])
        for last in [15, 30] as [LogIndex] {
            try maker.write(through: last, term: 1)
            try maker.flush()
        }
        try maker.save(term: 1, vote: member.id, commit: 30)
        try maker.close()

        try maker.open(OpenFixture.options(.none, level0MergeTables: 2))
        try maker.save(term: 2, vote: member.id, commit: 30)
        try maker.append(term: 2, [.noOp])
        for last in [40, 50, 60] as [LogIndex] {
            try maker.write(through: last, term: 2)
            try maker.flush()
        }
        try maker.save(term: 2, vote: member.id, commit: 60)
        try maker.close()

        try maker.open(OpenFixture.options(.zlib, level0MergeTables: 4))
        try maker.save(term: 3, vote: member.id, commit: 60)
        try maker.append(term: 3, [.noOp])
        for last in [64, 67] as [LogIndex] {
            try maker.write(through: last, term: 3)
            try maker.flush()
        }
        try maker.write(through: 70, term: 3)
        try maker.save(term: 3, vote: member.id, commit: 70)
        try maker.requireTables([3, 1])
        try maker.close()
        return maker
    }

    /// A cleanly closed member of three: a fourth one was added and removed, another leader has replaced entries, some
    /// entries are not committed, the start of the log is discarded, and there are tables on levels 0 to 2.
    static func member() throws -> StoreMaker {
        let maker = StoreMaker(seed: 2)
        // Tables on level 1 are merged into level 2 and stay there.
        var options = OpenFixture.options(level0MergeTables: 2)
        options.level1Bytes = 1
        options.levelRatio = 1_000_000
        try maker.open(options)
        let three = founders(number: 1, store: maker.id)
        try maker.save(term: 1, vote: three[1].id, commit: 0)
        try maker.append(term: 1, [.configuration(of: three)])
        for last in [20, 40] as [LogIndex] {
            try maker.write(through: last, term: 1)
            try maker.flush()
        }
        var fourth = Member(
            id: MemberID(rawValue: 41), store: .zero, role: .voterToBe, address: "10.0.0.4:9090", nodeName: "node4")
        try maker.append(term: 1, [.configuration(of: three + [fourth])])
        fourth.store = StoreID(high: 0x4041_4243_4445_4647, low: 4)
        try maker.append(term: 1, [.configuration(of: three + [fourth])])
        fourth.role = .voter
        try maker.append(term: 1, [.configuration(of: three + [fourth])])
        try maker.write(through: 46, term: 1)
        try maker.append(term: 1, [.configuration(of: three)])
        try maker.write(through: 50, term: 1)
        try maker.save(term: 1, vote: three[1].id, commit: 50)
        try maker.close()

        try maker.open(OpenFixture.options(.zlib, level0MergeTables: 2))
        try maker.save(term: 3, vote: .none, commit: 50)
        try maker.append(term: 3, [.noOp])
        for last in [60, 70, 80] as [LogIndex] {
            try maker.write(through: last, term: 3)
            try maker.flush()
            maker.store!.log.allowDiscard(through: 60)
        }
        try maker.append(term: 3, [.noOp, .noOp])
        try maker.save(term: 5, vote: three[1].id, commit: 80)
        try maker.append(term: 5, after: 80, [.noOp])
        try maker.write(through: 88, term: 5)
        // Another member is being added, but that is not committed.
        let fifth = Member(
            id: MemberID(rawValue: 89), store: .zero, role: .learner, address: "10.0.0.5:9090", nodeName: "node5")
        try maker.append(term: 5, [.configuration(of: three + [fifth])])
        try maker.write(through: 90, term: 5)
        try maker.save(term: 6, vote: three[2].id, commit: 88)
        try maker.store!.log.removeDiscarded()
        try #require(maker.store!.log.base.index > 1)
        try maker.requireTables([1, 1, 1])
        try maker.close()
        return maker
    }

    /// A member that crashed while it was writing to all files.
    static func crashed() throws -> StoreMaker {
        // The last group must not be the first of its segment.
        for (end, calls) in (54...90 as ClosedRange<LogIndex>).flatMap({ end in (0..<100).map { (end, $0) } }) {
            let maker = StoreMaker(seed: 3)
            try maker.open(OpenFixture.options(level0MergeTables: 2))
            let three = founders(number: 3, store: maker.id)
            try maker.save(term: 1, vote: three[0].id, commit: 0)
            try maker.append(term: 1, [.configuration(of: three)])
            for last in [20, 40, 50] as [LogIndex] {
                try maker.write(through: last, term: 1)
                try maker.flush()
            }
            try maker.save(term: 2, vote: three[0].id, commit: 52)
            try maker.append(term: 2, [.noOp])
            try maker.write(through: end, term: 2)
            let edits = try maker.edits()
            // A group of log entries is not synced yet, and a flush is in progress.
            let lost = (end + 1...end + 3).map { index in
                Entry(
                    index: index, term: 2, kind: .command,
                    payload: Command.put(key: Array("lost".utf8), value: [UInt8](repeating: 0x6c, count: 100)))
            }
            try maker.store!.log.append(lost)
            try maker.store!.apply(maker.entries, through: end - 2)
            maker.fileSystem.crashAfter(calls: calls)
            try? maker.store!.engine.flush()
            maker.store = nil
            var random = SplitMix64(seed: 3)
            maker.fileSystem.crash(keep: .all, using: &random)
            guard try maker.edits() == edits + 1 else { continue }
            // The end of each write did not reach the disk.
            let manifest = try #require(try maker.newest("/tables", prefix: "MANIFEST-"))
            let size = try #require(maker.fileSystem.contents(of: manifest)).count
            try maker.fileSystem.open(manifest, .readWrite).truncate(to: UInt64(size - 5))
            let segment = try #require(try maker.newest("/wal", suffix: ".log"))
            let bytes = try #require(maker.fileSystem.contents(of: segment))
            let end = try #require(bytes.lastIndex { $0 != 0 })
            try maker.fileSystem.open(segment, .readWrite)
                .write(ByteBuffer(repeating: 0, count: 200), at: UInt64(end + 1 - 200))
            // One copy of the newest hard state; the other one is intact.
            let newest = try maker.hardStateCopy()
            maker.fileSystem.corrupt("/wal/hard-state", at: newest + 30, xor: 0x10)
            for name in ["/wal/00000009.log.tmp", "/tables/CURRENT.tmp"] {
                try maker.fileSystem.open(name, .create).write(ByteBuffer(string: "Vik"), at: 0)
            }
            let notes = try SmallStore.check(maker.fileSystem.copy(), maker.directories).notes
            let parts = ["MANIFEST-", ".log, offset", "hard-state, offset", ".log.tmp", "CURRENT.tmp", ".sst"]
            guard parts.allSatisfy({ part in notes.contains { $0.contains(part) } }),
                !notes.contains(where: { $0.contains(".log, offset 64:") })
            else { continue }
            return maker
        }
        throw MakingFailed()
    }

    /// A cleanly closed member that received a snapshot and more entries after it.
    static func snapshot() throws -> StoreMaker {
        let maker = try receiver(seed: 4)
        let last = maker.entries.last!
        try maker.store!.log.reset(toFollow: last.index, term: last.term)
        try maker.write(through: 70, term: 2)
        try maker.flush()
        try maker.write(through: 75, term: 2)
        try maker.save(term: 2, vote: .none, commit: 75)
        try maker.store!.log.removeDiscarded()
        try maker.requireTables([1, 0, 0, 0, 0, 0, 1])
        try maker.close()
        return maker
    }

    /// A member that crashed after a snapshot had replaced its tables but before its log was reset.
    static func installing() throws -> StoreMaker {
        let maker = try receiver(seed: 5)
        maker.store = nil
        return maker
    }

    /// A founder that voted and crashed before it received the first entry.
    static func voted() throws -> StoreMaker {
        let maker = StoreMaker(seed: 6)
        try maker.open(OpenFixture.options())
        try maker.save(term: 1, vote: .founder(address: "10.0.0.2:9090"), commit: 0)
        maker.store = nil
        return maker
    }

    /// The tables hold a snapshot of entry 60, while the log still ends with entry 10.
    private static func receiver(seed: UInt64) throws -> StoreMaker {
        let leader = StoreMaker(seed: 100 + seed)
        let maker = StoreMaker(seed: seed)
        try leader.open(OpenFixture.options())
        try maker.open(OpenFixture.options(level0MergeTables: 4))
        let three = founders(number: 2, store: maker.id)
        for maker in [leader, maker] {
            try maker.save(term: 1, vote: .none, commit: 0)
            try maker.append(term: 1, [.configuration(of: three)])
            try maker.write(through: 10, term: 1)
        }
        try maker.save(term: 1, vote: .none, commit: 8)
        try maker.apply(through: 8)
        try maker.store!.engine.flush()
        try leader.append(term: 2, [.noOp])
        try leader.write(through: 60, term: 2)
        try leader.apply(through: 60)
        try maker.save(term: 2, vote: .none, commit: 8)
        let reader = leader.store!.engine.snapshotReader()
        let writer = maker.store!.engine.snapshotWriter(for: 60)
        while let chunk = try reader.next(targetBytes: 1_000) { try writer.append(chunk) }
        try maker.store!.engine.install(writer, at: FlushedPosition(index: 60, term: 2))
        maker.entries = leader.entries
        maker.hardState.commit = 60
        return maker
    }

    private static func founders(number: Int, store: StoreID) -> [Member] {
        (1...3).map { other in
            let address = "10.0.0.\(other):9090"
            let others = StoreID(high: 0x1011_1213_1415_1617 * UInt64(other), low: UInt64(other))
            return Member(
                id: .founder(address: address), store: other == number ? store : others, address: address,
                nodeName: "node\(other)")
        }
    }

    // MARK: Operations of a node

    private enum Content {
        case noOp
        case configuration(ByteBuffer)
        case proposal(Proposal)

        static func configuration(of members: [Member]) -> Content {
            let clusterID = ClusterID(high: 0xa0a1_a2a3_a4a5_a6a7, low: 0xa8a9_aaab_acad_aeaf)
            return .configuration(Configuration(clusterID: clusterID, members: members, level: .newest).encoded())
        }
    }

    private var id: StoreID { store!.identity.id }
    private var last: LogIndex { LogIndex(entries.count) }

    private func open(_ options: EngineOptions) throws {
        store = try OpenFixture(Self.root, options, fileSystem: fileSystem, seed: seed)
    }

    private func save(term: Term, vote: MemberID, commit: LogIndex) throws {
        hardState = HardState(term: term, vote: vote, commit: commit)
        try store!.log.save(hardState)
    }

    /// Appends entries after entry `previous`, by default the last one.
    private func append(term: Term, after previous: LogIndex? = nil, _ contents: [Content]) throws {
        entries.removeLast(entries.count - Int(previous ?? last))
        let new = contents.enumerated().map { offset, content in
            let index = last + 1 + offset
            return switch content {
            case .noOp: Entry(index: index, term: term, kind: .noOp)
            case .configuration(let payload): Entry(index: index, term: term, kind: .configuration, payload: payload)
            case .proposal(let proposal):
                Entry.batch(from: index, term: term, [index % 3 == 0 ? proposal.written(by: 13) : proposal])[0]
            }
        }
        try store!.log.append(new)
        try store!.log.sync()
        entries += new
    }

    /// Appends entries of all kinds up to an index, in groups of four.
    private func write(through end: LogIndex, term: Term) throws {
        while last < end {
            var model = Model()
            for entry in entries { try model.apply(entry) }
            let indexes = last + 1...min(last + 4, end)
            try append(term: term, indexes.map { .proposal(Self.proposal($0, term: term, model.cluster)) })
        }
    }

    private static func proposal(_ index: LogIndex, term: Term, _ model: ClusterModel) -> Proposal {
        var random = SplitMix64(seed: index.rawValue)
        // A test starts a node on the store, and expects to find the leased keys.
        let lasting = model.leases.filter { $0.value.ttl > .seconds(15) }.keys
        return switch index % 10 {
        case 2, 7: Proposal(transaction(index, lease: lasting.max()))
        case 0 where index % 20 == 0: Proposal(counting(index))
        case 1 where index % 30 == 11: owned(once(command(index), index))
        case 1: once(command(index), index)
        case 5 where index % 20 == 15: inSlot(command(index), index)
        case 3 where index % 20 == 13: Proposal(tokenCommand(index))
        case 4 where index == 24: Proposal(LeaseCommand.grantChosen(etcdID: .max, ttl: .seconds(600)))
        case 4 where index % 20 == 4: Proposal(LeaseCommand.random(on: model, &random))
        case 6: Proposal(ClockEntry.random(on: model, in: term, &random))
        case 8 where index % 20 == 8: owned(Proposal(LeaseCommand.grant(ttl: .seconds(index.rawValue))))
        case 8: once(LeaseCommand.grant(ttl: .seconds(index.rawValue)), index)
        case 9 where index == 39: Proposal(HistoryCommand.label(UnixTime(seconds: 1_800_000_000), limit: 9))
        case 9 where index % 20 == 19: Proposal(CleanupEntry.everything)
        case 9 where index == 29:
            Proposal(
                ArchiveCommand.archived(
                    through: 20,
                    backup: FullBackupReport(index: 10, time: UnixTime(seconds: 1_800_000_000), nextDue: .latest)))
        case 9 where index == 69: Proposal(HistoryCommand.forget(through: 12))
        case 9 where index > 9:
            Proposal(HistoryCommand.runLabel(UnixTime(seconds: 1_800_000_000 + index.rawValue), limit: 9, .newLeader))
        default: Proposal(.command, command(index))
        }
    }

    private static func owned(_ proposal: Proposal) -> Proposal {
        Proposal(proposal.kind, Principal(token: 13, isEnforced: true, isAdmin: false).marking(proposal.payload))
    }

    /// Never enforces tokens, because tests read these stores without one.
    private static func tokenCommand(_ index: LogIndex) -> TokenCommand {
        let secret = TokenSecret(text: "secret \(index)".utf8).hashes
        return switch index {
        case 13:
            .createDated(
                name: "app", secret, Rights([.read([]), .write(Array("key".utf8)), .metrics]),
                TokenCommand.Dating(time: UnixTime(seconds: 1_800_000_000), seconds: 3_600))
        case 33: .beginRotation(name: "app", secret)
        case 53: .create(name: "ops", secret, Rights([.admin, .history([]), .backup]))
        default: .setMode(.observe)
        }
    }

    private static func once(_ command: ByteBuffer, _ index: LogIndex) -> Proposal {
        let transaction = Transaction.encoded(command)
        var key = IdempotencyKey("command \(index % 30)", fingerprinting: transaction)
        // Some are written as before an upgrade.
        if index % 20 == 1 { key.fingerprint = nil }
        return Proposal(.transaction, key.marking(transaction))
    }

    /// One slot belongs to a token, and the other to nobody.
    private static func inSlot(_ command: ByteBuffer, _ index: LogIndex) -> Proposal {
        let transaction = Transaction.encoded(command)
        let slot = ModelSlot(index % 40, number: index.rawValue, tail: ~index.rawValue)
        let proposal = Proposal(
            .transaction, IdempotencyKey(slot.text, fingerprinting: transaction).marking(transaction))
        return index % 40 == 15 ? owned(proposal) : proposal
    }

    private static func once(_ command: LeaseCommand, _ index: LogIndex) -> Proposal {
        Proposal(.lease, IdempotencyKey("lease \(index)", fingerprinting: command.encoded()).marking(command.encoded()))
    }

    /// Increments a counter, and touches the one of the previous such entry.
    private static func counting(_ index: LogIndex) -> Transaction {
        var transaction = Transaction(then: [
            .increment(key: Array("counter".utf8), by: -Int64(index)),
            .increment(key: Array("window\(index)".utf8), by: 1, ttl: .seconds(index.rawValue)),
        ])
        if index > 20 {
            let key = Array("window\(index - 20)".utf8)
            transaction.then.append(.touch(key: key, ttl: .seconds(2 * index.rawValue), version: index - 20))
        }
        transaction.idempotencyKey = IdempotencyKey("count \(index)", fingerprinting: transaction.encoded())
        return transaction
    }

    /// Its condition holds for every other index. Some delete a range.
    private static func transaction(_ index: LogIndex, lease: LeaseID?) -> Transaction {
        let key = Array("key\(index % 24)".utf8)
        let value = Array("transaction \(index)".utf8)
        var transaction = Transaction(
            conditions: [.init(key: Array("none".utf8), .number(.version, index % 2 == 0 ? .equal : .greater, [0]))],
            then: [
                .put(key: key, value: value, index % 4 == 0 ? .limited(.seconds(index.rawValue)) : .unlimited),
                .put(key: Array("often".utf8), value: value),
                .put(key: Array("leased\(index)".utf8), value: value, lease.map { .leased($0) } ?? .kept),
            ],
            otherwise: [
                .put(key: Array("often".utf8), value: []),
                .deleteRange(start: Array("key1".utf8), end: Array("key2".utf8), limit: 2),
            ])
        if index % 40 == 22 {
            transaction.conditions += [
                .init(key: Array("counter".utf8), .counter(.less, 1)),
                .init(key: Array("key".utf8), end: Array("kez".utf8), .number(.version, .less, [index.rawValue])),
            ]
        }
        if index % 3 == 0 {
            let key = Array("request \(index % 9)".utf8)
            transaction.idempotencyKey = IdempotencyKey(key, for: transaction.encoded())
        }
        return transaction
    }

    private static func command(_ index: LogIndex) -> ByteBuffer {
        func key(_ number: UInt64) -> [UInt8] { Array("key\(number % 24)".utf8) }
        let value = Array(String(repeating: "value \(index), ", count: Int(index % 9) + 1).utf8)
        switch index % 20 {
        case 3, 9, 14: return Command.delete(key: key(index.rawValue * 5 + 1))
        case 4:
            // Random bytes, which cannot be compressed.
            var random = SplitMix64(seed: index.rawValue)
            let value = (0..<100).map { _ in UInt8.random(in: 0...255, using: &random) }
            return Command.put(key: [0, 0xff, UInt8(index)], value: value)
        case 5:
            // A key written twice, a key written and deleted, and an empty value.
            var batch = ByteBuffer()
            Command.writeHeader(operationCount: 5, into: &batch)
            Command.writePut(key: key(index.rawValue), value: [1], into: &batch)
            Command.writePut(key: Array("batch".utf8), value: value, into: &batch)
            Command.writePut(key: key(index.rawValue), value: value, into: &batch)
            Command.writePut(key: Array("empty\(index)".utf8), value: [], into: &batch)
            Command.writeDelete(key: Array("batch".utf8), into: &batch)
            return batch
        case 18 where index == 18:
            // Larger than a segment.
            return Command.put(key: Array("large".utf8), value: [UInt8](repeating: 0x4c, count: 4_500))
        default: return Command.put(key: key(index.rawValue * 5), value: value)
        }
    }

    private func apply(through last: LogIndex) throws {
        try store!.apply(entries, through: last)
    }

    /// Applies everything, flushes it to a table, and runs all due merges.
    private func flush() throws {
        try apply(through: last)
        try store!.engine.flush()
    }

    private func close() throws {
        try store!.log.close()
        store = nil
    }

    /// Requires at least the given number of tables on each level. There may be more, because transaction effects have
    /// tables of their own.
    private func requireTables(_ counts: [Int]) throws {
        let levels = store!.engine.statistics.levels.map(\.tables)
        for (level, tables) in levels.enumerated() {
            let wanted = level < counts.count ? counts[level] : 0
            try #require(wanted == 0 ? tables == 0 : tables >= wanted, "\(levels)")
        }
    }

    // MARK: Files

    private var directories: StoreDirectories { StoreDirectories(log: "/wal", tables: "/tables") }

    private func newest(_ directory: String, prefix: String = "", suffix: String = "") throws -> String? {
        try fileSystem.list(directory).last { $0.hasPrefix(prefix) && $0.hasSuffix(suffix) }
            .map { directory + "/" + $0 }
    }

    /// The number of edits in the manifest.
    private func edits() throws -> Int {
        let manifest = try #require(try newest("/tables", prefix: "MANIFEST-"))
        var count = 0
        _ = try FileDump.run(
            manifest, fileSystem: fileSystem.copy(), limits: FileDump.Limits(items: nil, bytes: 64)
        ) { count += $0.contains(": edit") ? 1 : 0 }
        return count
    }

    /// The offset of a copy of the newest hard state; saves with even numbers come first.
    private func hardStateCopy() throws -> Int {
        let bytes = try #require(fileSystem.contents(of: "/wal/hard-state"))
        func sequence(_ offset: Int) -> UInt64 {
            bytes[offset + 16..<offset + 24].reduce(0) { $0 << 8 | UInt64($1) }
        }
        return sequence(0) > sequence(8_192) ? 0 : 8_192
    }

    /// Writes the files, with the contents that a model of the state machine expects.
    func write(to folder: URL) throws {
        for part in FixtureStore.parts {
            let target = folder.appending(path: part)
            try FileManager.default.createDirectory(at: target, withIntermediateDirectories: true)
            for name in try fileSystem.list("/" + part) where name != "lock" {
                let bytes = try #require(fileSystem.contents(of: "/\(part)/\(name)"))
                try Data(bytes).write(to: target.appending(path: name))
            }
        }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        try encoder.encode(try expected()).write(to: folder.appending(path: FixtureStore.expectedName))
    }

    private func expected() throws -> ExpectedStore {
        var model = Model()
        for entry in entries where entry.index <= hardState.commit { try model.apply(entry) }
        let hasLeftovers = try !SmallStore.check(fileSystem.copy(), directories).notes.isEmpty
        let read = try OpenFixture(Self.root, fileSystem: fileSystem.copy())
        let state = read.node.state
        let log = try read.entries()
        try #require(log == Array(entries[Int(state.baseIndex)...]))
        try #require(state.hardState == hardState)
        try read.apply(log, through: hardState.commit)
        try expectEqual(read.engine, model)
        let members = try model.configuration.map { try Configuration(from: ByteBuffer(bytes: $0.bytes)) }
        return ExpectedStore(
            store: "\(read.identity.id)", term: hardState.term, vote: "\(hardState.vote)", commit: hardState.commit,
            base: .init(index: state.baseIndex, term: state.baseTerm),
            flushed: .init(index: read.engine.flushed.index, term: read.engine.flushed.term),
            installed: read.engine.installedIndex, hasLeftovers: hasLeftovers,
            log: try log.map { try .init($0) }, values: .init(model.values),
            configuration: members.map { .init($0) }, configurationVersion: model.configuration?.version,
            stateHash: try read.hash())
    }
}

private struct MakingFailed: Error {}
