import NIOCore
import VikTestSupport
import VikWire

/// The values that the worked examples of `proto-spec.md` encode.
enum Samples {
    static let addresses = ["10.0.0.1:9090", "10.0.0.2:9090", "10.0.0.3:9090"]
    static let members = addresses.map { MemberID.founder(address: $0) }
    static let stores = [
        StoreID(high: 0x1011_1213_1415_1617, low: 0x1819_1a1b_1c1d_1e1f),
        StoreID(high: 0x2021_2223_2425_2627, low: 0x2829_2a2b_2c2d_2e2f),
        StoreID(high: 0x3031_3233_3435_3637, low: 0x3839_3a3b_3c3d_3e3f),
    ]
    static let clusterID = ClusterID(high: 0xa0a1_a2a3_a4a5_a6a7, low: 0xa8a9_aaab_acad_aeaf)

    static let hello = Hello(
        channel: .control,
        from: Hello.Sender(
            member: members[0], store: stores[0], nodeName: "node1", address: addresses[0],
            apiAddress: "10.0.0.1:8080"),
        to: members[1], clusterID: .zero, state: .empty)
    static let helloReply = Hello(
        channel: .control,
        from: Hello.Sender(
            member: members[1], store: stores[1], nodeName: "node2", address: addresses[1],
            apiAddress: "[fd00::2]:8080"),
        to: members[0], clusterID: clusterID, state: .entries, recordedStore: stores[0])

    /// The same reply to a dialler that understands features 1 and 2.
    static let helloReplyWithLogEnd: Hello = {
        var hello = helloReply
        hello.features = HelloFeatures([.storeRejection, .logEnd]).rawValue
        hello.logEnd = LogEnd(term: 7, durableIndex: 1002, durableTerm: 7, commitIndex: 1001, commitTerm: 6)
        return hello
    }()
    /// A reply that rejects the dialler's store.
    static let helloReplyRejected: Hello = {
        var hello = helloReplyWithLogEnd
        hello.isStoreRejected = true
        return hello
    }()

    static let configuration = Configuration(
        clusterID: clusterID,
        members: [
            Member(id: members[0], store: stores[0], address: addresses[0], nodeName: "node1"),
            Member(id: members[1], store: stores[1], address: addresses[1], nodeName: "node2"),
            Member(id: members[2], store: stores[2], role: .learner, address: addresses[2], nodeName: ""),
        ])

    static let append = AppendRequest(
        term: 7, previousIndex: 1000, previousTerm: 6, commit: 999,
        entries: [
            Entry(index: 1001, term: 7, kind: .noOp),
            Entry(
                index: 1002, term: 7, kind: .command,
                payload: Command.put(key: Array("key1".utf8), value: Array("value".utf8))),
        ])

    /// A whole snapshot.
    static let records = TestRecord.chunk(
        TestRecord(
            space: 0, key: Array("configuration".utf8), index: 1000,
            value: Array(configuration.encoded().readableBytesView)),
        TestRecord(key: Array("key1".utf8), index: 1002, value: Array("value".utf8)))
    private static let transfer: UInt64 = 0x1122_3344_5566_7788

    static let joinRequest = JoinRequest(
        store: StoreID(high: 0x5051_5253_5455_5657, low: 0x5859_5a5b_5c5d_5e5f), nodeName: "node4")
    static let joinReply = JoinReply.member(
        MemberID(rawValue: 1003),
        Configuration(
            clusterID: clusterID,
            members: [
                Member(id: members[0], store: stores[0], address: addresses[0], nodeName: "node1"),
                Member(
                    id: MemberID(rawValue: 1003), store: .zero, role: .learner, address: "10.0.0.4:9090",
                    nodeName: "node4"),
            ]))

    /// The messages by the name of their example.
    static let messages: [(name: String, message: Message)] = [
        ("vote-request", .voteRequest(VoteRequest(term: 7, isPreVote: true, lastIndex: 1000, lastTerm: 6))),
        ("vote-reply", .voteReply(VoteReply(term: 7, isPreVote: true, isGranted: true))),
        ("append", .append(append)),
        ("append-reply-matched", .appendReply(AppendReply(term: 7, outcome: .matched(1002)))),
        (
            "append-reply-rejected",
            .appendReply(
                AppendReply(term: 7, outcome: .rejected(previousIndex: 1000, hintIndex: 940, hintTerm: 5)))
        ),
        ("heartbeat", .heartbeat(Heartbeat(term: 7, commit: 1002, round: 42))),
        ("heartbeat-reply", .heartbeatReply(HeartbeatReply(term: 7, round: 42, verified: 1002))),
        (
            "heartbeat-reply-full",
            .heartbeatReply(HeartbeatReply(term: 7, round: 42, verified: 1002, isDiskFull: true))
        ),
        (
            "heartbeat-reply-health",
            .heartbeatReply(
                HeartbeatReply(term: 7, round: 42, verified: 1002, health: HealthReport(isUnhealthy: true, pace: 2_048))
            )
        ),
        (
            "expedited-reply",
            .forwardedReply(ForwardedReply(id: 0x1122_3344_5566_7788, outcome: .applied(1002)).expeditedIfShort)
        ),
        ("read-index-request", .readIndexRequest(ReadIndexRequest(term: 7, context: 0x1122_3344_5566_7788))),
        (
            "read-index-reply",
            .readIndexReply(ReadIndexReply(term: 7, context: 0x1122_3344_5566_7788, index: 1002))
        ),
        ("timeout-now", .timeoutNow(TimeoutNow(term: 7))),
        ("label-request", .labelRequest(LabelRequest(id: 42, index: 1002))),
        (
            "label-reply",
            .labelReply(LabelReply(id: 42, label: EntryLabel(entry: 1002, labelIndex: 990, time: 1_800_000_000)))
        ),
        ("store-verdict-lost", .storeVerdict(StoreVerdict(term: 7, finding: .lost(1002)))),
        (
            "store-verdict-contradicted",
            .storeVerdict(StoreVerdict(term: 7, finding: .contradicted(1001, leaderTerm: 7)))
        ),
        (
            "forwarded-write",
            .forwardedWrite(
                ForwardedWrite(
                    id: 0x1122_3344_5566_7788, kind: .transaction,
                    payload: Transaction(then: [.delete(key: Array("key1".utf8))]).encoded(),
                    reads: TransactionReads(then: [.init(key: Array("key1".utf8), place: 0)], maxBytes: 4 << 20)))
        ),
        (
            "forwarded-reply",
            .forwardedReply(
                ForwardedReply(
                    id: 0x1122_3344_5566_7788,
                    outcome: .decided(
                        1002,
                        Decision(.otherwise, found: 1001, deletions: [.init(count: 10, next: Array("b".utf8))]),
                        [.value(StoredValue(bytes: Array("old".utf8), version: 1001, created: 990, writes: 3))])))
        ),
        (
            "member-question",
            .peerRequest(
                PeerRequest(
                    id: 0x1122_3344_5566_7788,
                    .change(.setMember(nodeName: "node4", address: "10.0.0.4:8081", becomesVoter: true))))
        ),
        ("member-answer", .peerReply(PeerReply(id: 0x1122_3344_5566_7788, .notChanged(.noSuchMember("node4"))))),
        (
            "snapshot-offer",
            .snapshotOffer(
                SnapshotOffer(term: 7, transfer: transfer, index: 1002, indexTerm: 7, estimatedBytes: 1 << 30))
        ),
        (
            "snapshot-chunk",
            .snapshotChunk(
                SnapshotChunk(
                    term: 7, transfer: transfer, sequence: 1, encoding: .stored,
                    rawBytes: UInt32(records.readableBytes), rawChecksum: Checksum.crc32(records), bytes: records))
        ),
        (
            "snapshot-end",
            .snapshotEnd(
                SnapshotEnd(
                    term: 7, transfer: transfer, chunks: 1, records: 2, rawBytes: UInt64(records.readableBytes),
                    checksum: Checksum.crc32(records)))
        ),
        (
            "snapshot-reply-wants",
            .snapshotReply(SnapshotReply(term: 7, transfer: transfer, outcome: .wants(sequence: 1)))
        ),
        (
            "snapshot-reply-installed",
            .snapshotReply(SnapshotReply(term: 7, transfer: transfer, outcome: .installed(1002)))
        ),
        ("snapshot-reply-refused", .snapshotReply(SnapshotReply(term: 7, transfer: transfer, outcome: .rejected))),
    ]
}

extension Message {
    var encoded: ByteBuffer {
        var buffer = ByteBuffer()
        FrameEncoder.write(self, into: &buffer)
        return buffer
    }

    /// Decodes a single frame; nil if it is not complete.
    init?(decoding bytes: ByteBuffer, on channel: PeerChannel) throws(WireError) {
        var buffer = bytes
        guard let frame = try FrameDecoder(mode: .messages(channel)).next(from: &buffer) else { return nil }
        guard buffer.readableBytes == 0 else { throw .invalid("bytes after the frame") }
        self = try Message(from: frame)
    }
}

extension ByteBuffer {
    /// This frame with a changed body. Length and checksum are corrected, so that only the change itself is wrong.
    func reframed(_ change: (inout ByteBuffer) -> Void) -> ByteBuffer {
        var body = body
        change(&body)
        return .frame(messageType, body)
    }

    /// This frame with an integer of its body replaced.
    func reframed(_ offset: Int, _ value: some FixedWidthInteger) -> ByteBuffer {
        reframed { body in body.setInteger(value, at: body.readerIndex + offset) }
    }
}
