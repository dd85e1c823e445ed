import NIOCore
import Testing
import VikStorage
import VikStorageTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// An archive finds the same state for a time as a node does, although it reads few of its files (invariant 51).
@Suite struct ArchiveTimeTests {
    private static let start: UInt64 = 1_800_000_000

    /// The labels of leaders whose clocks differ and are set, each followed by a write. Returns the last time.
    private func writeWithClockFaults(_ harness: ArchiveHarness) throws -> UInt64 {
        var now = Int(Self.start) + 40
        var error = 0
        func label(_ cause: LabelCause) throws {
            let time = UnixTime(seconds: UInt64(now + error))
            try harness.cluster.append(Proposal(HistoryCommand.runLabel(time, limit: 1_000, cause)))
        }
        for _ in 0..<70 {
            now += harness.draw(1...4)
            switch harness.draw(0...19) {
            case 0, 1:
                error = harness.draw(-30...30)
                try label(.newLeader)
            case 2, 3:
                try label(.sameClock)
                error = harness.draw(-30...30)
                try label(.clockStep)
            default: try label(.sameClock)
            }
            try harness.cluster.append(Proposal(.command, Command.put(key: [1], value: Array("\(now)".utf8))))
        }
        return UInt64(now + error)
    }

    private func storeBackup(_ harness: ArchiveHarness) throws {
        let time = UnixTime(seconds: Self.start)
        try harness.cluster.append(Proposal(HistoryCommand.runLabel(time, limit: 1_000, .newLeader)))
        let last = try #require(harness.cluster.page(after: nil, limit: 0)).last
        var bytes = try harness.cluster.backup(at: time)
        let file = ArchiveFile(backupOf: harness.cluster.id, at: last, time: time, nonce: 0)
        try harness.directory.create(file.path) { exchange(&bytes, with: ByteBuffer()) }
    }

    private func storeEntries(_ harness: ArchiveHarness) throws {
        var index = try harness.catalog.lastIndex
        while index < harness.cluster.last {
            let run = try #require(harness.cluster.page(after: index, limit: harness.draw(1...7)))
            var bytes = ByteBuffer()
            run.write(into: &bytes, compresses: false)
            try harness.directory.create(ArchiveFile(run, nonce: 0).path) { exchange(&bytes, with: ByteBuffer()) }
            index = run.last.index
        }
    }

    /// The state that is restored, or else those that the error advises.
    private func states(at time: UnixTime, from reader: inout ArchiveReader) -> [LogIndex] {
        do {
            return [try reader.state(at: .time(time)).last.index]
        } catch {
            return "\(error)".split(separator: "-at ").dropFirst().compactMap {
                LogIndex(String($0.prefix { $0.isNumber }))
            }
        }
    }

    @Test(.needsReleaseBuild, arguments: Seeds.list(Seeds.isExhaustive ? 40 : 10))
    func nodeAndArchiveAgreeOnEverySecond(seed: UInt64) throws {
        try withArchive(seed: seed) { harness in
            try storeBackup(harness)
            let end = try writeWithClockFaults(harness)
            try storeEntries(harness)
            var options = EngineOptions()
            options.history = HistoryOptions()
            let node = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: options)
            try harness.cluster.log.bringUp(node)
            var reader = try harness.reader()
            for time in (Self.start + 1...end).map(UnixTime.init(seconds:)) {
                let expected: [LogIndex] =
                    switch try node.execute(HistoryQuery(.get(key: [1]), at: .time(time)), in: node.view()) {
                    case .found(_, let index): [index]
                    case .ambiguous(_, let candidates): candidates.map(\.index)
                    default: []
                    }
                let found = states(at: time, from: &reader)
                try #require(found == expected, "at second \(time.seconds - Self.start)")
            }
        }
    }

    @Test(arguments: [false, true]) func everyAdvisedStateCanBeRestored(hasEntries: Bool) throws {
        try withArchive { harness in
            try storeBackup(harness)
            if hasEntries { _ = try writeWithClockFaults(harness) }
            try storeEntries(harness)
            var reader = try harness.reader()
            for second in stride(from: Self.start - 10, to: Self.start + 300, by: 5) {
                let advised = states(at: UnixTime(seconds: second), from: &reader)
                try #require(!advised.isEmpty)
                for index in advised { try harness.restore(.index(index)) }
            }
        }
    }

    @Test func timeWithAFractionIsRejectedOnlyIfItsSecondHasWrites() throws {
        try withArchive { harness in
            try storeBackup(harness)
            var writes: [LogIndex] = []
            for second in [2, 2, 4] as [UInt64] {
                let time = UnixTime(seconds: Self.start + second)
                try harness.cluster.append(Proposal(HistoryCommand.runLabel(time, limit: 1_000, .sameClock)))
                try harness.cluster.append(Proposal(.command, Command.put(key: [1], value: [])))
                writes.append(harness.cluster.last)
            }
            try storeEntries(harness)
            var reader = try harness.reader()
            #expect(try reader.state(at: .withinSecond(UnixTime(seconds: Self.start + 3))).last.index == writes[1])
            let error = #expect(throws: ArchiveError.self) {
                try reader.state(at: .withinSecond(UnixTime(seconds: Self.start + 2)))
            }
            let advice = "-at \(writes[0] - 2) for the start of that second, or a later version up to \(writes[1])"
            #expect(error?.description.contains(advice) == true, "\(error?.description ?? "")")
        }
    }
}
