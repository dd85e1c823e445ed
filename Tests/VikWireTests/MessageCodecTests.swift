import NIOCore
import Testing
import VikTestSupport
import VikWire

/// Messages that decoders must reject although frame and checksum are valid.
@Suite struct MessageCodecTests {
    private static func rejection(of bytes: ByteBuffer, on channel: PeerChannel = .control) -> WireError? {
        do throws(WireError) {
            _ = try Message(decoding: bytes, on: channel)
            return nil
        } catch {
            return error
        }
    }

    private static func append(_ offset: Int, _ value: some FixedWidthInteger) -> WireError? {
        rejection(of: SpecExamples["append"].reframed(offset, value), on: .bulk)
    }

    @Test(arguments: Samples.messages.filter { $0.message.term > 0 }.map(\.name))
    func termsHaveBounds(_ name: String) throws {
        let example = SpecExamples[name]
        let channel = try #require(Samples.messages.first { $0.name == name }).message.channel
        for term in [UInt64.max, WireLimits.maxTerm.rawValue + 1] {
            #expect(
                Self.rejection(of: example.reframed(0, term), on: channel)
                    == .tooLarge(field: "term", value: term, limit: WireLimits.maxTerm.rawValue))
        }
        #expect(Self.rejection(of: example.reframed(0, WireLimits.maxTerm.rawValue), on: channel) == nil)
        #expect(Self.rejection(of: example.reframed(0, UInt64(0)), on: channel) != nil)
    }

    @Test(
        arguments: [
            ("vote-request", 8), ("append-reply-matched", 9), ("append-reply-rejected", 9),
            ("append-reply-rejected", 17), ("heartbeat", 8), ("heartbeat-reply", 16), ("read-index-reply", 16),
        ])
    func indexesHaveBounds(_ name: String, _ offset: Int) {
        for index in [UInt64.max, WireLimits.maxIndex.rawValue + 1] {
            #expect(
                Self.rejection(of: SpecExamples[name].reframed(offset, index))
                    == .tooLarge(field: "index", value: index, limit: WireLimits.maxIndex.rawValue))
        }
    }

    /// Numbers that are used in arithmetic have a limit; those that are only compared do not.
    @Test(
        arguments: [
            ("heartbeat", 16, WireLimits.maxRound), ("heartbeat-reply", 8, WireLimits.maxRound),
            ("snapshot-offer", 16, WireLimits.maxIndex.rawValue), ("snapshot-offer", 32, WireLimits.maxSnapshotBytes),
            ("snapshot-chunk", 16, WireLimits.maxSnapshotChunks), ("snapshot-end", 16, WireLimits.maxSnapshotChunks),
            ("snapshot-end", 32, WireLimits.maxSnapshotBytes),
            ("snapshot-reply-wants", 17, WireLimits.maxSnapshotChunks + 1),
            ("snapshot-reply-installed", 17, WireLimits.maxIndex.rawValue), ("read-index-request", 8, .max),
            ("read-index-reply", 8, .max), ("snapshot-offer", 8, .max), ("snapshot-chunk", 8, .max),
            ("snapshot-end", 8, .max), ("snapshot-reply-wants", 8, .max),
        ] as [(String, Int, UInt64)])
    func numbersHaveBounds(_ name: String, _ offset: Int, _ limit: UInt64) throws {
        let channel = try #require(Samples.messages.first { $0.name == name }).message.channel
        func rejection(_ value: UInt64) -> WireError? {
            Self.rejection(of: SpecExamples[name].reframed(offset, value), on: channel)
        }
        if limit < .max {
            for value in [limit + 1, 1 << 63, .max] {
                guard case .tooLarge(_, value, limit)? = rejection(value) else {
                    Issue.record("\(value): \(String(describing: rejection(value)))")
                    continue
                }
            }
        }
        let atLimit = rejection(limit)
        // This one is rejected because there are more chunks than records.
        if case .tooLarge? = atLimit { Issue.record("\(limit) is refused") }
        if name != "snapshot-end" { #expect(atLimit == nil) }
    }

    @Test func anEndTellsOfASnapshot() {
        func rejection(_ chunks: UInt64, _ records: UInt64, _ bytes: UInt64) -> WireError? {
            let end = SnapshotEnd(
                term: 1, transfer: 1, chunks: chunks, records: records, rawBytes: bytes, checksum: 0)
            return Self.rejection(of: Message.snapshotEnd(end).encoded, on: .snapshot)
        }
        for (chunks, records, bytes) in [(0, 0, 0), (0, 1, 20), (2, 1, 20), (1, 20, 20), (1, .max, 20)]
            as [(UInt64, UInt64, UInt64)]
        {
            #expect(
                rejection(chunks, records, bytes)
                    == .invalid("a snapshot of \(chunks) chunks, \(records) records and \(bytes) bytes"))
        }
        #expect(rejection(1, 1, 20) == nil)
        let chunks = WireLimits.maxSnapshotChunks
        let bytes = WireLimits.maxSnapshotBytes
        #expect(rejection(chunks, bytes - 1, bytes) == nil)
    }

    /// A command that cannot be applied would stop every node that has it.
    @Test func aCommandThatDoesNotDecodeIsRejected() {
        func append(_ payload: [UInt8]) -> WireError? {
            let entries = Entry.batch(
                from: 1, term: 1, kind: .command,
                payloads: [Command.put(key: [1], value: [2]), ByteBuffer(bytes: payload)])
            let request = AppendRequest(term: 1, previousIndex: 0, previousTerm: 0, commit: 0, entries: entries)
            return Self.rejection(of: Message.append(request).encoded, on: .bulk)
        }
        #expect(append([0, 0, 0, 1, 2, 0, 1, 0, 0, 0, 0, 97]) == nil)
        for payload: [UInt8] in [
            [], [0, 0, 0], [0, 0, 0, 0], [0, 0, 3, 233], [255, 255, 255, 255], [0, 0, 0, 1],
            [0, 0, 0, 1, 1, 0, 0, 0, 0, 0, 0], [0, 0, 0, 1, 1, 16, 1, 0, 0, 0, 0, 97],
            [0, 0, 0, 1, 1, 0, 1, 255, 255, 255, 255, 97], [0, 0, 0, 1, 3, 0, 1, 0, 0, 0, 0, 97],
            [0, 0, 0, 1, 2, 0, 1, 0, 0, 0, 1, 97, 97], [0, 0, 0, 1, 1, 0, 1, 0, 0, 0, 1, 97],
            [0, 0, 0, 1, 2, 0, 1, 0, 0, 0, 0, 97, 0], [0, 0, 0, 2, 2, 0, 1, 0, 0, 0, 0, 97],
        ] {
            #expect(append(payload) != nil, "\(payload)")
        }
    }

    @Test func rejectedVoteMayHaveTermZero() {
        let rejected = Message.voteReply(VoteReply(term: 0, isPreVote: true, isGranted: false))
        #expect(Self.rejection(of: rejected.encoded) == nil)
        let granted = Message.voteReply(VoteReply(term: 0, isPreVote: true, isGranted: true))
        #expect(Self.rejection(of: granted.encoded) == .invalid("the term of a message starts at 1"))
    }

    @Test func voteRequest() {
        let example = SpecExamples["vote-request"]
        for flags in [2, 5, 8] as [UInt8] {
            let error = Self.rejection(of: example.reframed(24, flags))
            #expect(error == .unknown(field: "vote flags", value: UInt64(flags)))
        }
        #expect(Self.rejection(of: example.reframed(8, UInt64(0))) != nil)
        #expect(Self.rejection(of: example.reframed(16, UInt64(0))) != nil)
        #expect(Self.rejection(of: example.reframed(16, UInt64(7))) != nil)
    }

    @Test func voteReply() {
        let example = SpecExamples["vote-reply"]
        #expect(Self.rejection(of: example.reframed(8, UInt8(4))) == .unknown(field: "vote flags", value: 4))
    }

    @Test func appendReply() {
        let matched = SpecExamples["append-reply-matched"]
        let rejected = SpecExamples["append-reply-rejected"]
        #expect(Self.rejection(of: matched.reframed(8, UInt8(2))) == .unknown(field: "append outcome", value: 2))
        #expect(Self.rejection(of: matched.reframed(8, UInt8(1))) == .truncated("append reply"))
        #expect(Self.rejection(of: rejected.reframed(8, UInt8(0))) == .invalid("bytes after the end of a message"))
        #expect(Self.rejection(of: rejected.reframed(17, UInt64(1000))) != nil, "hint not before the rejected index")
        #expect(Self.rejection(of: rejected.reframed(25, UInt64(0))) != nil, "hint without its term")
        #expect(Self.rejection(of: rejected.reframed(25, UInt64(8))) != nil, "hint of a later term")
    }

    @Test func appendHeader() {
        #expect(Self.append(8, WireLimits.maxIndex.rawValue + 1) != nil)
        #expect(Self.append(8, UInt64.max) != nil)
        #expect(Self.append(8, UInt64(0)) != nil, "previous term without index")
        #expect(Self.append(16, UInt64(0)) != nil, "previous index without term")
        #expect(Self.append(16, UInt64(8)) != nil, "previous term later than the message's")
        #expect(Self.append(24, UInt64.max) != nil, "commit")
    }

    @Test(arguments: [4_097, 0x00ff_ffff, 0x7fff_ffff, 0xffff_ffff] as [UInt32])
    func appendCountHasALimit(_ count: UInt32) {
        #expect(Self.append(32, count) == .tooLarge(field: "entries in an append", value: UInt64(count), limit: 4_096))
    }

    @Test func appendCountFitsItsBytes() {
        #expect(Self.append(32, UInt32(4_096)) == .truncated("entries"))
        #expect(Self.append(32, UInt32(3)) == .truncated("entries"))
        #expect(Self.append(32, UInt32(1)) == .invalid("bytes after the end of a message"))
        #expect(Self.append(32, UInt32(0)) == .invalid("bytes after the end of a message"))
    }

    @Test func entriesAreConsecutive() {
        let first = 36
        let second = 36 + Entry.headerBytes
        #expect(Self.append(first + 16, UInt64(1000)) == .invalid("entries are not consecutive"))
        #expect(Self.append(second + 16, UInt64(1001)) == .invalid("entries are not consecutive"))
        #expect(Self.append(second + 16, UInt64(1003)) == .invalid("entries are not consecutive"))
        #expect(Self.append(first + 16, UInt64(0)) == .invalid("entry index and term start at 1"))
        #expect(Self.append(first + 16, UInt64.max) == .invalid("entries are not consecutive"))
    }

    @Test func termsOfEntriesNeverFall() {
        let first = 36
        let second = 36 + Entry.headerBytes
        #expect(Self.append(first + 8, UInt64(5)) == .invalid("an entry's term is earlier than the one before"))
        #expect(Self.append(second + 8, UInt64(6)) == .invalid("an entry's term is earlier than the one before"))
        #expect(Self.append(second + 8, UInt64(8)) == .invalid("an entry's term is later than the message's"))
        #expect(Self.append(first + 8, UInt64(6)) == nil)
    }

    @Test func entriesNeverPassTheHighestIndex() {
        let last = WireLimits.maxIndex
        func append(_ previous: LogIndex) -> ByteBuffer {
            let entries = Entry.batch(
                from: previous + 1, term: 3, kind: .noOp, payloads: [ByteBuffer](repeating: ByteBuffer(), count: 2))
            return Message.append(
                AppendRequest(term: 3, previousIndex: previous, previousTerm: 3, commit: 0, entries: entries)
            ).encoded
        }
        #expect(Self.rejection(of: append(last - 2), on: .bulk) == nil)
        let error = Self.rejection(of: append(last - 1), on: .bulk)
        #expect(error == .tooLarge(field: "index", value: last.rawValue + 1, limit: last.rawValue))
    }

    @Test func unknownEntryKindsAndFlagsAreRejected() {
        #expect(Self.append(36 + 4, UInt8(10)) == .unknown(field: "entry kind", value: 10))
        #expect(Self.append(36 + 5, UInt8(2)) == .unknown(field: "entry flags", value: 2))
        #expect(Self.append(36 + 6, UInt16(1)) == .unknown(field: "entry reserved field", value: 1))
    }

    /// A no-op is nothing but its header.
    @Test func aNoOpWithAPayloadIsRejected() {
        let entry = Entry(index: 1, term: 1, kind: .noOp, payload: ByteBuffer(bytes: [0]))
        let message = Message.append(
            AppendRequest(term: 1, previousIndex: 0, previousTerm: 0, commit: 0, entries: [entry]))
        #expect(Self.rejection(of: message.encoded, on: .bulk) == .invalid("a no-op has a payload"))
    }

    /// A configuration takes effect as soon as it is appended.
    @Test func aConfigurationThatDoesNotDecodeIsRejected() {
        let entry = Entry(index: 1, term: 1, kind: .configuration, payload: ByteBuffer(bytes: [0]))
        let message = Message.append(
            AppendRequest(term: 1, previousIndex: 0, previousTerm: 0, commit: 0, entries: [entry]))
        #expect(Self.rejection(of: message.encoded, on: .bulk) == .truncated("configuration"))
    }

    @Test func snapshotChunksDeclareWhatTheyMayNeed() {
        let stored = SpecExamples["snapshot-chunk"]
        func rejection(_ offset: Int, _ value: some FixedWidthInteger) -> WireError? {
            Self.rejection(of: stored.reframed(offset, value), on: .snapshot)
        }
        for size in [WireLimits.maxSnapshotChunkBytes + 1, 0x7fff_ffff, 0xffff_ffff] {
            #expect(rejection(28, UInt32(size)) == .tooLarge(field: "chunk", value: UInt64(size), limit: 2 << 20))
        }
        #expect(rejection(28, UInt32(30)) == .invalid("a stored chunk has the wrong size"))
        #expect(rejection(24, UInt8(1)) == .invalid("a compressed chunk is not smaller"))
        #expect(rejection(24, UInt8(2)) == .unknown(field: "chunk encoding", value: 2))
        #expect(rejection(16, UInt64(0)) == .invalid("chunks are numbered from 1"))
        #expect(rejection(25, UInt8(1)) != nil)
    }

    @Test(arguments: [21, 0x00ff_ffff, 0x7fff_ffff, 0xffff_ffff] as [UInt32])
    func payloadLengthsAreChecked(_ length: UInt32) {
        let error = Self.append(36 + Entry.headerBytes, length)
        if length > WireLimits.maxEntryPayloadBytes {
            let limit = UInt64(WireLimits.maxEntryPayloadBytes)
            #expect(error == .tooLarge(field: "entry payload", value: UInt64(length), limit: limit))
        } else {
            #expect(error == .truncated("entry payload"))
        }
    }

    @Test(arguments: Samples.messages.map(\.name))
    func everyShorterBodyIsRejected(_ name: String) throws {
        let example = SpecExamples[name]
        let channel = try #require(Samples.messages.first { $0.name == name }).message.channel
        // The flags, and what they announce, may be left out together.
        let optional = ["heartbeat-reply-full": 1, "heartbeat-reply-health": 5, "label-reply": 24][name]
        for missing in 1...example.readableBytes - Frame.headerBytes where missing != optional {
            let bytes = example.reframed { $0.moveWriterIndex(to: $0.writerIndex - missing) }
            #expect(Self.rejection(of: bytes, on: channel) != nil, "without its last \(missing) bytes")
        }
        #expect(Self.rejection(of: example.reframed { $0.writeInteger(UInt8(0)) }, on: channel) != nil)
    }

    @Test func largestEntryTravels() throws {
        // The maximum number of operations with the maximum number of bytes.
        var payload = ByteBuffer()
        let operations = WireLimits.maxOperationsPerCommand
        Command.writeHeader(operationCount: operations, into: &payload)
        for number in 0..<operations {
            let rest = WireLimits.maxCommandPayloadBytes % operations
            let bytes = WireLimits.maxCommandPayloadBytes / operations + (number < rest ? 1 : 0)
            Command.writePut(key: [1], value: [UInt8](repeating: 7, count: bytes - 1), into: &payload)
        }
        #expect(payload.readableBytes == WireLimits.maxEntryPayloadBytes)
        let message = Message.append(
            AppendRequest(
                term: 1, previousIndex: 0, previousTerm: 0, commit: 0,
                entries: [Entry(index: 1, term: 1, kind: .command, payload: payload)]))
        #expect(try Message(decoding: message.encoded, on: .bulk) == message)
    }
}
