import NIOCore
import Testing
import VikNetwork
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Idempotency keys that name a slot, and the shares of tokens in both lists.
@Suite struct SlotTests {
    private final class Store {
        var engine: Engine
        var maxKeys: UInt32 = 4
        private var served = ClusterDuration.zero

        init(level: Level = .newest, tokens: Int = 0) throws {
            engine = try Engine.open()
            try raise(to: level)
            for number in 0..<tokens {
                let secret = TokenSecret(text: "\(number)".utf8).hashes
                try apply(Proposal(TokenCommand.create(name: "app\(number)", secret, Rights([.write([])]))))
            }
        }

        @discardableResult
        func apply(_ proposal: Proposal) throws -> CommandResult? {
            try engine.apply(Entry.batch(from: engine.appliedIndex + 1, term: 1, [proposal]))[0]
        }

        func raise(to level: Level) throws {
            let member = Member(id: MemberID(rawValue: 1), store: .zero, address: "a:1", nodeName: "a")
            let configuration = Configuration(clusterID: ClusterID(high: 1, low: 1), members: [member], level: level)
            try apply(Proposal(.configuration, configuration.encoded()))
        }

        /// Increments a counter.
        @discardableResult
        func write(_ key: String, by amount: Int64 = 1, as token: TokenID? = nil, since: LogIndex = 0) throws -> Result
        {
            var write = Write(.transaction(Transaction(then: [.increment(key: [1], by: amount)])))
            write.idempotencyKey = Write.Key(Array(key.utf8), since: since)
            write.idempotencyKey?.memory.maxKeys = maxKeys
            write.principal = token.map { Principal(token: $0, isEnforced: true, isAdmin: false) }
            guard case .decided(let decision, _) = try apply(write.sealed { ByteBuffer(bytes: $0).sha256 }) else {
                preconditionFailure("a transaction has a decision")
            }
            return decision.outcome != .then ? .rejected(decision.outcome) : decision.firstRun == 0 ? .ran : .replayed
        }

        func wait(minutes: UInt64) throws {
            served = served + .seconds(60 * minutes)
            let due = try DeadlineScan(engine.view(), from: .init(), after: served, in: 1, limit: 1_000).due
            try apply(Proposal(ClockEntry(served: served, due: due)))
        }

        var counts: [UInt64] { [engine.statistics.idempotencyKeys, engine.statistics.idempotencySlots] }
    }

    private enum Result: Equatable {
        case ran, replayed
        case rejected(Decision.Outcome)
    }

    private func slot(_ id: UInt64, _ number: UInt64 = 1, tail: UInt64 = 0) -> String {
        ModelSlot(id, number: number, tail: tail).text
    }

    @Test func aSlotRemembersOnlyItsLastWrite() throws {
        let store = try Store()
        #expect(try store.write("payment") == .ran)
        for number in 1...100 as ClosedRange<UInt64> { #expect(try store.write(slot(1, number)) == .ran) }
        #expect(store.counts == [1, 1])
        #expect(try store.write(slot(1, 100)) == .replayed)
        #expect(try store.write(slot(1, 100), by: 2) == .rejected(.keyReused))
        #expect(try store.write("payment") == .replayed)
        #expect(try store.engine.view().get(.user, [1])?.bytes == Array("101".utf8))
    }

    @Test func aDelayedAttemptAndACloneChangeNothing() throws {
        let store = try Store()
        try store.write(slot(1, 2))
        try store.wait(minutes: 60)
        #expect(try store.write(slot(1, 1)) == .rejected(.keySuperseded))
        #expect(try store.write(slot(1, 2, tail: 9)) == .rejected(.keySuperseded))
        #expect(try store.write(slot(1, 2)) == .replayed)
    }

    @Test(arguments: [
        ("slot.ID.0.TAIL", true), ("slot.ID.9223372036854775807.TAIL", true),
        ("slot.ID.9223372036854775808.TAIL", false),
        ("slot.ID.01.TAIL", false), ("slot.ID.-1.TAIL", false), ("slot.ID.+1.TAIL", false), ("slot.ID..TAIL", false),
        ("slot.ID0.1.TAIL", false), ("slot.ID.1.TAIL0", false), ("Slot.ID.1.TAIL", false), ("slot.ID.1.1.TAIL", false),
        ("slot.ID.1.000000000000000A", false), ("slot.ID.1.000000000000000g", false), ("slot.", false),
    ])
    func onlyTheExactFormNamesASlot(pattern: String, isSlot: Bool) throws {
        let store = try Store()
        let word = "0123456789abcdef"
        try store.write(pattern.replacing("ID", with: word + word).replacing("TAIL", with: word))
        #expect(store.counts == (isSlot ? [0, 1] : [1, 0]))
    }

    @Test(arguments: [nil, 2] as [TokenID?]) func aWriteRunsOnceAlthoughTheLevelRises(token: TokenID?) throws {
        let store = try Store(level: .safeDefaults)
        try store.write(slot(1), as: token)
        try store.raise(to: .slots)
        #expect(try store.write(slot(2), as: token) == .ran)
        #expect(try store.write(slot(1), as: token) == .replayed)
        #expect(store.counts == [1, 1])
    }

    @Test func aWriteThatWasForgottenBeforeTheLevelRoseDoesNotRunAgain() throws {
        let store = try Store(level: .safeDefaults)
        #expect(try store.write(slot(1), since: 1) == .ran)
        try store.wait(minutes: 25 * 60)
        try store.raise(to: .slots)
        #expect(try store.write(slot(1), since: 1) == .rejected(.keyForgotten))
        #expect(try store.write(slot(1, 2), since: store.engine.appliedIndex) == .ran)
    }

    @Test(arguments: [nil, 2] as [TokenID?], [nil, 3] as [TokenID?])
    func aSlotIsFoundWhateverTheToken(first: TokenID?, second: TokenID?) throws {
        let store = try Store()
        try store.write(slot(1), as: first)
        #expect(try store.write(slot(1), as: second) == .replayed)
        #expect(try store.write(slot(1, 2), as: second) == .ran)
        try store.wait(minutes: 25 * 60)
        // The configuration, the clock and the summary of keys.
        #expect(try ClusterModel(of: store.engine).records == 3)
    }

    @Test func aSlotLastsFromItsLastUseWithoutMovingEachTime() throws {
        let store = try Store()
        var places: Set<LogIndex> = []
        for number in 1...100 as ClosedRange<UInt64> {
            try store.write(slot(1, number))
            let stored = try #require(
                try store.engine.view().get(.system, ClusterRecord.slot(ModelSlot(1, number: 1).id).key))
            places.insert(try #require(SlotRecord(stored.bytes)).listing.index)
            try store.wait(minutes: number % 10 == 0 ? 24 * 60 : 0)
            #expect(try store.write(slot(1, number)) == .replayed)
        }
        #expect(places.count == 10)
        try store.wait(minutes: 10)
        #expect(store.counts == [0, 0])
    }

    @Test func atTheLimitOnlyNewSlotsAreRejectedAndNeitherListEvictsFromTheOther() throws {
        let store = try Store()
        try store.write("payment")
        for id in 1...4 as ClosedRange<UInt64> { try store.write(slot(id)) }
        try store.wait(minutes: 2)
        #expect(try store.write(slot(2, 2)) == .ran)
        try store.wait(minutes: 10)
        #expect(try store.write(slot(5)) == .rejected(.tooManyKeys))
        #expect(try store.write(slot(1, 2)) == .ran)
        try store.wait(minutes: 1)
        #expect(try store.write(slot(5)) == .ran)
        #expect(try store.write(slot(2, 2), since: 1) == .rejected(.keyForgotten))
        #expect(try store.write("payment") == .replayed)
        for number in 0..<20 {
            try store.write("other \(number)")
            try store.wait(minutes: 11)
        }
        #expect(try store.write(slot(1, 2)) == .replayed)
    }

    @Test(arguments: [false, true]) func aTokenWithinItsShareLosesNothingToAnother(usesSlots: Bool) throws {
        let store = try Store(tokens: 10)
        store.maxKeys = 100
        func key(_ number: UInt64) -> String { usesSlots ? slot(number) : "key \(number)" }
        // Two quiet tokens fill their shares, and a busy one the rest.
        for number in 0..<100 as Range<UInt64> { try store.write(key(number), as: TokenID(2 + min(number / 10, 2))) }
        try store.wait(minutes: 15)
        for number in 100..<140 as Range<UInt64> { #expect(try store.write(key(number), as: 5) == .ran) }
        for number in 0..<20 as Range<UInt64> {
            #expect(try store.write(key(number), as: TokenID(2 + number / 10)) == .replayed)
        }
        #expect(store.counts.reduce(0, +) <= 100)
        #expect(try store.write(key(20), as: 4, since: 1) == .rejected(.keyForgotten))
    }

    @Test func sparedKeysDoNotLowerTheRateOfAnotherToken() throws {
        let store = try Store(tokens: 20)
        store.maxKeys = 100
        for number in 0..<90 as Range<UInt64> { try store.write("quiet \(number)", as: TokenID(2 + number / 5)) }
        for round in 0..<3 {
            try store.wait(minutes: 20)
            for number in 0..<45 { #expect(try store.write("busy \(round) \(number)", as: 21) == .ran) }
        }
        for number in 0..<100 { try store.write("flood \(number)", as: 21) }
        #expect(store.counts == [90 + 51, 0])
    }

    @Test func slotsSurviveASnapshot() throws {
        let store = try Store()
        try store.write(slot(1), as: 2)
        let reader = store.engine.snapshotReader()
        let copy = try Engine.open()
        let writer = copy.snapshotWriter(for: reader.index)
        for chunk in try reader.chunks(targetBytes: 100) { try writer.append(chunk) }
        try copy.install(writer, at: FlushedPosition(index: reader.index, term: 1))
        store.engine = copy
        #expect(store.counts == [0, 1])
        #expect(try store.write(slot(1)) == .replayed)
    }
}
