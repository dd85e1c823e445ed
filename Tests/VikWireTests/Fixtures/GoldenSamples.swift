import NIOCore
import VikTestSupport
import VikWire

/// The values behind the frames in `Tests/Fixtures/protocol-1`. Every field is explicit, so that a changed default has
/// no effect here. Extreme values are those that version 1 of the protocol allows.
enum GoldenSamples {
    private static let addresses = ["10.0.0.1:9090", "10.0.0.2:9090", "10.0.0.3:9090"]
    private static let ids = ([0xc4d4_7d2b_2d8e_f2c1, 0x0102_0304_0506_0708, .max] as [UInt64])
        .map(MemberID.init(rawValue:))
    private static let stores = [
        StoreID(high: 0x1011_1213_1415_1617, low: 0x1819_1a1b_1c1d_1e1f),
        StoreID(high: 0x2021_2223_2425_2627, low: 0x2829_2a2b_2c2d_2e2f),
        StoreID(high: .max, low: .max),
    ]
    private static let clusterID = ClusterID(high: 0xa0a1_a2a3_a4a5_a6a7, low: 0xa8a9_aaab_acad_aeaf)
    private static let longHost = String(repeating: "a", count: 253)
    private static let longName = String(repeating: "ü", count: 64)
    /// The highest term, and the highest index.
    private static let most: UInt64 = 1 << 62
    private static let maxIndex = LogIndex(most)
    private static let maxTerm = Term(most)
    private static let transfer: UInt64 = 0x1122_3344_5566_7788

    private static func hello(
        _ channel: PeerChannel, _ state: StoreState, features: UInt64 = 0, isPeerUnknown: Bool = false,
        clusterID: ClusterID, recordedStore: StoreID, nodeName: String, address: String, apiAddress: String
    ) -> Hello {
        let sender = Hello.Sender(
            member: ids[0], store: stores[0], nodeName: nodeName, address: address, apiAddress: apiAddress)
        var hello = Hello(
            minVersion: 1, maxVersion: 1, features: features, channel: channel, from: sender, to: ids[1],
            clusterID: clusterID, state: state, recordedStore: recordedStore)
        hello.isPeerUnknown = isPeerUnknown
        return hello
    }

    private static let configuration = Configuration(
        clusterID: clusterID,
        members: [
            Member(id: ids[0], store: stores[0], role: .voter, address: addresses[0], nodeName: "node1"),
            Member(id: ids[1], store: stores[1], role: .learner, address: addresses[1], nodeName: longName),
            Member(id: ids[2], store: .zero, role: .voterToBe, address: "[fd00::3]:65535", nodeName: ""),
        ])
    private static let alone = Configuration(
        clusterID: clusterID,
        members: [Member(id: ids[1], store: stores[2], role: .voter, address: "", nodeName: "single-node")])
    private static let fifteen = Configuration(
        clusterID: clusterID,
        members: (1...15).map { number in
            Member(
                id: MemberID(rawValue: number), store: StoreID(high: number, low: 1), role: .voter,
                address: "host\(number):1", nodeName: "node\(number)")
        })

    private static let operations: [GoldenValue.Operation] = [
        .put(Array("key1".utf8), Array("value".utf8)), .put([0], []), .delete([0xff, 0]), .delete(Array("key1".utf8)),
    ]
    private static let command = GoldenValue.command(operations).encoded()

    private static let entries = [
        Entry(index: 1001, term: 6, kind: .noOp, payload: ByteBuffer()),
        Entry(index: 1002, term: 7, kind: .command, payload: command),
        Entry(index: 1003, term: 7, kind: .configuration, payload: configuration.encoded()),
    ]

    /// Three records of a snapshot, uncompressed and compressed with zlib.
    static let records: ByteBuffer = {
        var buffer = ByteBuffer()
        for number in 1...3 as ClosedRange<UInt64> {
            buffer.writeMultipleIntegers(UInt16(18), UInt32(48), UInt8(1))
            buffer.writeString("key\(number)")
            buffer.writeMultipleIntegers(1000 + number, UInt32(0), UInt8(1))
            buffer.writeString(String(repeating: "value ", count: 8))
        }
        return buffer
    }()
    static let compressedRecords = ByteBuffer(bytes: [
        0x78, 0x01, 0x63, 0x10, 0x62, 0x60, 0x60, 0x30, 0x60, 0xcc, 0x4e, 0xad, 0x34, 0x04, 0x32, 0x80, 0x80, 0xf9,
        0x25, 0x88, 0x64, 0x2c, 0x4b, 0xcc, 0x29, 0x4d, 0x55, 0x20, 0x9e, 0x64, 0x80, 0x9b, 0x63, 0x04, 0xd2, 0x0f,
        0x34, 0xe7, 0x15, 0x88, 0xa4, 0xc0, 0x1c, 0x63, 0x90, 0x7e, 0xa0, 0x39, 0xaf, 0x41, 0x24, 0xc9, 0xe6, 0x00,
        0x00, 0x7c, 0x38, 0x3d, 0xbd,
    ])

    private static func chunk(_ sequence: UInt64, _ encoding: ChunkEncoding, _ bytes: ByteBuffer) -> GoldenValue {
        .message(
            .snapshotChunk(
                SnapshotChunk(
                    term: 7, transfer: transfer, sequence: sequence, encoding: encoding, rawBytes: 216,
                    rawChecksum: 2_817_582_974, bytes: bytes)))
    }

    private static func snapshotReply(_ term: Term, _ outcome: SnapshotReply.Outcome) -> GoldenValue {
        .message(.snapshotReply(SnapshotReply(term: term, transfer: transfer, outcome: outcome)))
    }

    private static let proof = Array(UInt8(0xe0)...0xff)

    static let all: [(name: String, value: GoldenValue)] =
        [
            ("proof", .proof(AuthenticationProof(proof: proof))),
            (
                "hello-empty",
                .hello(
                    hello(
                        .control, .empty, clusterID: .zero, recordedStore: .zero, nodeName: "n",
                        address: addresses[0], apiAddress: "a:1"))
            ),
            (
                "hello-entries",
                .hello(
                    hello(
                        .bulk, .entries, clusterID: clusterID, recordedStore: stores[1], nodeName: "node1",
                        address: addresses[0], apiAddress: "[fd00::1]:8080"))
            ),
            (
                "hello-longest",
                .hello(
                    hello(
                        .snapshot, .voted, features: .max, clusterID: clusterID, recordedStore: stores[2],
                        nodeName: longName, address: longHost + ":65535", apiAddress: longHost + ":65535"))
            ),
            (
                "hello-reply",
                .helloReply(
                    hello(
                        .control, .entries, clusterID: clusterID, recordedStore: stores[1], nodeName: "node2",
                        address: addresses[1], apiAddress: "10.0.0.2:8080"))
            ),
            (
                "hello-reply-unknown-peer",
                .helloReply(
                    hello(
                        .bulk, .entries, isPeerUnknown: true, clusterID: clusterID, recordedStore: .zero,
                        nodeName: "node2", address: addresses[1], apiAddress: "10.0.0.2:8080"))
            ),
            ("join-request", .joinRequest(JoinRequest(store: stores[1], nodeName: "node4", maxVersion: 1))),
            ("join-request-longest", .joinRequest(JoinRequest(store: stores[2], nodeName: longName, maxVersion: 1))),
            ("join-reply", .joinReply(.member(ids[1], configuration))),
            ("join-reply-unknown", .joinReply(.unknown)),
            ("entry-no-operation", .entry(entries[0])),
            ("entry-command", .entry(entries[1])),
            ("entry-configuration", .entry(entries[2])),
            ("entry-first", .entry(Entry(index: 1, term: 1, kind: .noOp, payload: ByteBuffer()))),
            ("entry-last", .entry(Entry(index: maxIndex, term: maxTerm, kind: .noOp, payload: ByteBuffer()))),
            ("command", .command(operations)),
            ("command-put", .command([.put(Array("key1".utf8), Array("value".utf8))])),
            ("command-delete", .command([.delete(Array("key1".utf8))])),
            ("configuration", .configuration(configuration)),
            ("configuration-alone", .configuration(alone)),
            ("configuration-fifteen", .configuration(fifteen)),
        ] + messages + ofVersion2 + questions + ofVersion3 + ofVersion4 + ofVersion5 + ofVersion6 + ofVersion7
        + health + ofVersion8 + ofVersion9 + ofVersion10 + ofVersion11 + ofVersion12 + checks + members
        + ofVersion13 + ofVersion14 + expiringTokens

    private static let expiringTokens: [(name: String, value: GoldenValue)] = {
        func creation(seconds: UInt32) -> GoldenValue {
            let secret = SecretHashes(secret: Array(0..<32), session: Array(32..<64))
            let dating = TokenCommand.Dating(time: UnixTime(seconds: 1_800_000_000), seconds: seconds)
            let proposal = Proposal(.createDated(name: "ci", secret, Rights([.read([])]), dating))
            return .entry(Entry(index: 1_003, term: 7, kind: proposal.kind, payload: proposal.payload))
        }
        return [("entry-token-expiring", creation(seconds: 3_600)), ("entry-token-permanent", creation(seconds: 0))]
    }()

    private static let ofVersion14: [(name: String, value: GoldenValue)] = [
        ("configuration-level-14", .configuration(configuration.raising(to: .slots))),
        (
            "forwarded-reply-key-superseded",
            .message(
                .forwardedReply(ForwardedReply(id: transfer, outcome: .decided(1_003, Decision(.keySuperseded), []))))
        ),
    ]

    private static let ofVersion13: [(name: String, value: GoldenValue)] = {
        let key = Array("key1".utf8)
        let transaction = Transaction(
            conditions: [
                .init(key: key, .number(.etcdVersion, .equal, [1_001])),
                .init(key: key, end: [], .number(.etcdVersion, .less, [9])),
            ], then: [.put(key: key, value: [1])])
        let value = StoredValue(bytes: key, version: 1_002, created: 7, writes: 2, etcdVersion: 8)
        return [
            ("entry-etcd-version", .entry(Entry.batch(from: 1_003, term: 7, [Proposal(transaction)])[0])),
            ("configuration-level-13", .configuration(configuration.raising(to: .safeDefaults))),
            (
                "forwarded-reply-etcd-version",
                .message(
                    .forwardedReply(
                        ForwardedReply(id: transfer, outcome: .decided(1_003, Decision(.then), [.value(value)]))))
            ),
        ]
    }()

    private static let members: [(name: String, value: GoldenValue)] = [
        ("address-request", .addressRequest(AddressRequest(clusterID: clusterID))),
        (
            "address-reply",
            .addressReply(
                AddressReply(
                    clusterID: clusterID, configurationIndex: 812, lastIndex: 1_002, lastTerm: 7,
                    places: [
                        .init(member: ids[0], address: addresses[0]),
                        .init(member: ids[1], address: addresses[1], next: "10.0.0.9:8081"),
                    ]))
        ),
        ("label-request", .message(.labelRequest(LabelRequest(id: 42, index: 1_002)))),
        (
            "label-reply",
            .message(
                .labelReply(
                    LabelReply(id: 42, label: EntryLabel(entry: 1_002, labelIndex: 990, time: 1_800_000_000))))
        ),
        ("label-reply-unknown", .message(.labelReply(LabelReply(id: 42, label: nil)))),
    ]

    private static let ofVersion12: [(name: String, value: GoldenValue)] = {
        func entry(_ proposal: Proposal) -> GoldenValue { .entry(Entry.batch(from: 1_003, term: 7, [proposal])[0]) }
        let backup = FullBackupReport(
            index: 900, time: UnixTime(seconds: 1_800_000_000), nextDue: UnixTime(seconds: 1_800_086_400))
        return [
            ("entry-archived-with-backup", entry(Proposal(.archived(through: 1_002, backup: backup)))),
            ("entry-withdrawn", entry(Proposal(.withdrawn))),
            ("configuration-level-12", .configuration(configuration.raising(to: .backupReports))),
            (
                "heartbeat-reply-reserve",
                .message(
                    .heartbeatReply(
                        HeartbeatReply(
                            term: 7, round: 42, verified: 1002, isDiskFull: true,
                            health: HealthReport(pace: 2_048, reservePercent: 25))))
            ),
        ]
    }()

    private static let ofVersion11: [(name: String, value: GoldenValue)] = {
        let label = Proposal(.runLabel(UnixTime(seconds: 1_800_000_000), limit: 1 << 18, .clockStep))
        return [
            ("entry-run-label", .entry(Entry.batch(from: 1_003, term: 7, [label])[0])),
            ("configuration-level-11", .configuration(configuration.raising(to: .labelRuns))),
        ]
    }()

    private static let ofVersion10: [(name: String, value: GoldenValue)] = {
        func entry(_ proposal: Proposal) -> GoldenValue { .entry(Entry.batch(from: 1_003, term: 7, [proposal])[0]) }
        return [
            ("entry-archived", entry(Proposal(.archived(through: 1_002)))),
            ("entry-stop-monitoring", entry(Proposal(.stopMonitoring))),
            ("entry-token-backup", entry(Proposal(.update(name: "app", Rights([.backup]))))),
            ("configuration-level-10", .configuration(configuration.raising(to: .archive))),
        ]
    }()

    private static let ofVersion9: [(name: String, value: GoldenValue)] = {
        func entry(_ proposal: Proposal) -> GoldenValue { .entry(Entry.batch(from: 1_003, term: 7, [proposal])[0]) }
        return [
            ("entry-with-author", entry(Proposal(.command, command).written(by: 12))),
            ("entry-time-label", entry(Proposal(.label(UnixTime(seconds: 1_800_000_000), limit: 1 << 18)))),
            ("entry-forget", entry(Proposal(.forget(through: 1_002)))),
            ("entry-compact", entry(Proposal(.compact(through: 1_002)))),
            ("entry-token-history", entry(Proposal(.update(name: "app", Rights([.history(Array("key".utf8))]))))),
            ("configuration-level-9", .configuration(configuration.raising(to: .history))),
        ]
    }()

    private static let ofVersion2: [(name: String, value: GoldenValue)] = {
        let key = Array("key1".utf8)
        let transaction = Transaction(
            conditions: [
                .init(key: key, .number(.version, .equal, [1_001, 0])), .init(key: key, .value(.less, [0xFF])),
            ], then: [.put(key: key, value: Array("value".utf8)), .delete(key: [0])],
            otherwise: [.deleteRange(start: [1], end: [], limit: 10), .deleteRange(start: [], end: key, limit: nil)])
        let decision = Decision(
            .otherwise, found: 999, deletions: [.init(count: 10, next: key), .init(count: 0, next: nil)])
        func reply(_ outcome: ForwardedReply.Outcome) -> GoldenValue {
            .message(.forwardedReply(ForwardedReply(id: transfer, outcome: outcome)))
        }
        return [
            (
                "entry-transaction",
                .entry(Entry(index: 1_003, term: 7, kind: .transaction, payload: transaction.encoded()))
            ),
            (
                "store-verdict-lost", .message(.storeVerdict(StoreVerdict(term: 7, finding: .lost(1_002))))
            ),
            (
                "store-verdict-contradicted",
                .message(.storeVerdict(StoreVerdict(term: 7, finding: .contradicted(1_002, leaderTerm: 6))))
            ),
            ("configuration-level", .configuration(configuration.raising(to: .transactions))),
            (
                "forwarded-command",
                .message(
                    .forwardedWrite(
                        ForwardedWrite(id: transfer, kind: .command, payload: Command.delete(key: key))))
            ),
            (
                "forwarded-transaction",
                .message(
                    .forwardedWrite(
                        ForwardedWrite(
                            id: .max, kind: .transaction, payload: transaction.encoded(),
                            reads: TransactionReads(
                                then: [.init(key: key, place: 0), .init(key: [1], place: 2)],
                                otherwise: [.init(key: key, place: 1)], maxBytes: 1 << 20))))
            ),
            ("forwarded-reply-written", reply(.applied(1_003))),
            ("forwarded-reply-decided", reply(.decided(1_003, decision, []))),
            (
                "forwarded-reply-read",
                reply(
                    .decided(
                        maxIndex, Decision(.then),
                        [
                            .omitted, .value(nil),
                            .value(StoredValue(bytes: key, version: 1_002, created: 7, writes: 9)),
                        ]))
            ),
            ("forwarded-reply-refused", reply(.notApplied(.notEnabled))),
            ("forwarded-reply-unknown", reply(.unknown)),
        ]
    }()

    private static let ofVersion3: [(name: String, value: GoldenValue)] = {
        let key = Array("key1".utf8)
        let transaction = Transaction(
            then: [
                .put(key: key, value: Array("value".utf8), .limited(.seconds(60))),
                .put(key: key, value: [], .leased(812)),
                .put(key: [0], value: [1], .kept), .put(key: [0], value: [1]),
            ])
        func entry(_ proposal: Proposal) -> GoldenValue {
            .entry(Entry(index: 1_003, term: 7, kind: proposal.kind, payload: proposal.payload))
        }
        func reply(_ outcome: ForwardedReply.Outcome) -> GoldenValue {
            .message(.forwardedReply(ForwardedReply(id: transfer, outcome: outcome)))
        }
        return [
            ("entry-lifetimes", entry(Proposal(transaction))),
            ("entry-clock", entry(Proposal(ClockEntry(served: .seconds(70))))),
            (
                "entry-clock-ends",
                entry(
                    Proposal(
                        ClockEntry(
                            served: .seconds(70), due: [Deadline(60_000, .key(key)), Deadline(61_000, .lease(812))])))
            ),
            ("entry-lease-grant", entry(Proposal(LeaseCommand.grant(ttl: .seconds(30))))),
            ("entry-lease-renew", entry(Proposal(LeaseCommand.renew([812, 813])))),
            ("entry-lease-end", entry(Proposal(LeaseCommand.end(812)))),
            ("configuration-level-3", .configuration(configuration.raising(to: .lifetimes))),
            (
                "forwarded-lease",
                .message(
                    .forwardedWrite(
                        ForwardedWrite(id: transfer, kind: .lease, payload: LeaseCommand.renew([812]).encoded())))
            ),
            ("forwarded-reply-granted", reply(.leased(1_003, .granted(id: nil)))),
            ("forwarded-reply-renewed", reply(.leased(1_003, .renewed(shortestTTL: .seconds(30), gone: [813])))),
            ("forwarded-reply-ended", reply(.leased(1_003, .ended(keys: 2)))),
            ("forwarded-reply-no-lease", reply(.leased(1_003, .ended(keys: nil)))),
            ("forwarded-reply-locked", reply(.decided(1_003, Decision(.otherwise, found: 999, lease: 812), []))),
            (
                "forwarded-reply-read-ending",
                reply(
                    .decided(
                        1_003, Decision(.then),
                        [
                            .value(StoredValue(bytes: key, version: 1_002, expiration: .after(.milliseconds(1_500)))),
                            .value(StoredValue(bytes: key, version: 1_002, expiration: .withLease(812))),
                        ]))
            ),
        ]
    }()

    private static let ofVersion4: [(name: String, value: GoldenValue)] = {
        var transaction = Transaction(then: [.put(key: Array("key1".utf8), value: Array("value".utf8))])
        var memory = IdempotencyKey.Memory()
        memory.maxAge = .seconds(86_400)
        memory.maxKeys = 5_000_000
        memory.minAge = .seconds(600)
        transaction.idempotencyKey = IdempotencyKey(
            Array("order 7".utf8), for: transaction.encoded(), since: 999, memory)
        var blind = transaction
        blind.isBlind = true
        let clock = ClockEntry(served: .seconds(90_000), due: [Deadline(86_400_000, .idempotencyKeys)])
        func entry(_ proposal: Proposal) -> GoldenValue {
            .entry(Entry(index: 1_003, term: 7, kind: proposal.kind, payload: proposal.payload))
        }
        func reply(_ decision: Decision) -> GoldenValue {
            .message(.forwardedReply(ForwardedReply(id: transfer, outcome: .decided(1_003, decision, []))))
        }
        var repeated = Decision(.otherwise, found: 998, lease: 812)
        repeated.firstRun = 1_001
        return [
            ("entry-idempotency-key", entry(Proposal(transaction))),
            ("entry-idempotency-key-blind", entry(Proposal(blind))), ("entry-clock-forgets", entry(Proposal(clock))),
            ("configuration-level-4", .configuration(configuration.raising(to: .idempotencyKeys))),
            ("forwarded-reply-repeated", reply(repeated)), ("forwarded-reply-key-reused", reply(Decision(.keyReused))),
            ("forwarded-reply-key-forgotten", reply(Decision(.keyForgotten))),
            ("forwarded-reply-too-many-keys", reply(Decision(.tooManyKeys))),
        ]
    }()

    private static let ofVersion5: [(name: String, value: GoldenValue)] = {
        func entry(_ kind: EntryKind, _ payload: ByteBuffer) -> GoldenValue {
            .entry(Entry(index: 1_003, term: 7, kind: kind, payload: payload))
        }
        func marked(_ payload: ByteBuffer, continuation: String = "") -> ByteBuffer {
            var key = IdempotencyKey("order 7", fingerprinting: payload, continuation: Array(continuation.utf8))
            key.memory.maxAge = .seconds(86_400)
            key.memory.maxKeys = 5_000
            key.memory.minAge = .seconds(600)
            return key.marking(payload)
        }
        let deletion = Transaction(then: [.deleteRange(start: Array("a".utf8), end: Array("b".utf8), limit: 10)])
        let cleanup = CleanupEntry([.init(first: [0x64, 1], last: [0x64, 1]), .init(first: [0x6b], last: [0x6b, 9])])
        var replay = Decision(.then, deletions: [Decision.Deletion(count: 10, next: Array("b".utf8))])
        replay.firstRun = 1_001
        replay.isExactReplay = true
        return [
            ("entry-fingerprint", entry(.transaction, marked(deletion.encoded(), continuation: "b"))),
            ("entry-lease-once", entry(.lease, marked(LeaseCommand.grant(ttl: .seconds(30)).encoded()))),
            ("entry-cleanup", entry(.cleanup, cleanup.encoded())),
            ("configuration-level-5", .configuration(configuration.raising(to: .cleanup))),
            (
                "forwarded-reply-exact-replay",
                .message(.forwardedReply(ForwardedReply(id: transfer, outcome: .decided(1_003, replay, []))))
            ),
        ]
    }()

    private static let ofVersion6: [(name: String, value: GoldenValue)] = {
        func reply(_ decision: Decision) -> GoldenValue {
            .message(.forwardedReply(ForwardedReply(id: transfer, outcome: .decided(1_003, decision, []))))
        }
        let key = Array("a".utf8)
        let transaction = Transaction(
            then: [.increment(key: key, by: -5), .increment(key: key, by: .max, ttl: .seconds(60))],
            otherwise: [
                .touch(key: key, ttl: .seconds(1), version: 7), .touch(key: key, ttl: .seconds(1), version: nil),
            ])
        var counted = Decision(.then)
        counted.numbers = [-5, .max - 5]
        return [
            (
                "entry-counters",
                .entry(Entry(index: 1_003, term: 7, kind: .transaction, payload: transaction.encoded()))
            ),
            ("configuration-level-6", .configuration(configuration.raising(to: .counters))),
            ("forwarded-reply-numbers", reply(counted)),
            ("forwarded-reply-not-a-number", reply(Decision(.notANumber, found: 7))),
            ("forwarded-reply-overflow", reply(Decision(.overflow, found: 7))),
            ("forwarded-reply-key-missing", reply(Decision(.keyMissing))),
            ("forwarded-reply-key-leased", reply(Decision(.keyLeased, found: 7, lease: 5))),
            ("forwarded-reply-version-differs", reply(Decision(.versionDiffers, found: 7))),
        ]
    }()

    private static let health: [(name: String, value: GoldenValue)] = {
        func reply(isDiskFull: Bool, _ health: HealthReport) -> GoldenValue {
            let reply = HeartbeatReply(term: 7, round: 42, verified: 1002, isDiskFull: isDiskFull, health: health)
            return .message(.heartbeatReply(reply))
        }
        let applied = ForwardedReply(id: transfer, outcome: .applied(1_003))
        return [
            ("heartbeat-reply-unhealthy", reply(isDiskFull: false, HealthReport(isUnhealthy: true))),
            ("heartbeat-reply-pace", reply(isDiskFull: true, HealthReport(pace: 2_048))),
            ("expedited-reply", .message(.forwardedReply(applied.expeditedIfShort))),
        ]
    }()

    private static let ofVersion7: [(name: String, value: GoldenValue)] = {
        func entry(_ proposal: Proposal) -> GoldenValue {
            .entry(Entry(index: 1_003, term: 7, kind: proposal.kind, payload: proposal.payload))
        }
        func reply(_ outcome: ForwardedReply.Outcome) -> GoldenValue {
            .message(.forwardedReply(ForwardedReply(id: transfer, outcome: outcome)))
        }
        let secret = SecretHashes(secret: Array(0..<32), session: Array(32..<64))
        let rights = Rights([.read([]), .write(Array("jobs/".utf8)), .metrics, .admin])
        let principal = Principal(token: 12, isEnforced: true, isAdmin: false)
        let put = Transaction(then: [.put(key: [0x61], value: [], .leased(812))]).encoded()
        let stamp = AuthorizationStamp(token: 12, version: 40)
        let mode = TokenCommand.setMode(.enforce).encoded()
        return [
            ("entry-token-create", entry(Proposal(.create(name: "app", secret, rights)))),
            ("entry-token-update", entry(Proposal(.update(name: "app", rights)))),
            ("entry-token-delete", entry(Proposal(.delete(name: "app")))),
            ("entry-token-rotate", entry(Proposal(.beginRotation(name: "app", secret)))),
            ("entry-token-finish", entry(Proposal(.finishRotation(name: "app")))),
            ("entry-token-cancel", entry(Proposal(.cancelRotation(name: "app")))),
            ("entry-token-mode", entry(Proposal(.token, mode))),
            ("entry-principal", entry(Proposal(.transaction, principal.marking(put)))),
            ("entry-principal-lease", entry(Proposal(.lease, principal.marking(LeaseCommand.end(812).encoded())))),
            ("configuration-level-7", .configuration(configuration.raising(to: .tokens))),
            (
                "forwarded-stamp",
                .message(.forwardedWrite(ForwardedWrite(id: transfer, kind: .token, payload: mode, stamp: stamp)))
            ),
            ("forwarded-reply-token", reply(.token(1_003, .exists))),
            ("forwarded-reply-tokens-changed", reply(.notApplied(.tokensChanged))),
            ("forwarded-reply-lease-forbidden", reply(.leased(1_003, .forbidden(812)))),
            ("forwarded-reply-put-forbidden", reply(.decided(1_003, Decision(.leaseForbidden, lease: 812), []))),
            (
                "ask-with-stamp",
                .message(.peerRequest(PeerRequest(id: 7, .change(.remove(nodeName: "node4")), stamp: stamp)))
            ),
        ]
    }()

    private static let ofVersion8: [(name: String, value: GoldenValue)] = {
        func entry(_ proposal: Proposal) -> GoldenValue {
            .entry(Entry(index: 1_003, term: 7, kind: proposal.kind, payload: proposal.payload))
        }
        func reply(_ outcome: ForwardedReply.Outcome) -> GoldenValue {
            .message(.forwardedReply(ForwardedReply(id: transfer, outcome: outcome)))
        }
        let key = Array("key1".utf8)
        let transaction = Transaction(
            conditions: [
                .init(key: key, .counter(.greater, -5)), .init(key: key, end: [], .number(.version, .less, [9])),
                .init(key: key, end: [0xFF], .value(.equal, [1])),
            ], then: [.increment(key: key, by: 1)])
        let reads = TransactionReads(
            then: [.init(KeyRange(prefix: key), isKeysOnly: true, place: 1)],
            otherwise: [.init(KeyRange(start: key, end: []), isKeysOnly: false, place: 0)], maxBytes: 1 << 20)
        let item = RangePage.Item(key: key, StoredValue(bytes: [1], version: 1_002, expiration: .withLease(.max)))
        return [
            ("entry-counter-and-ranges", entry(Proposal(transaction))),
            ("entry-lease-chosen", entry(Proposal(.grantChosen(etcdID: .max, ttl: .seconds(30))))),
            ("configuration-level-8", .configuration(configuration.raising(to: .leaseIDs))),
            (
                "forwarded-ranges",
                .message(
                    .forwardedWrite(
                        ForwardedWrite(id: transfer, kind: .transaction, payload: transaction.encoded(), reads: reads)))
            ),
            ("forwarded-reply-ranges", reply(.decided(1_003, Decision(.then), [.range([item]), .range([])]))),
            ("forwarded-reply-granted-id", reply(.leased(1_003, .granted(id: 48_151_623_420_815)))),
            ("forwarded-reply-lease-exists", reply(.leased(1_003, .exists))),
            ("ask-token-use", .message(.peerRequest(PeerRequest(id: 7, .tokenUse([12, 40]))))),
        ]
    }()

    /// Added to version 12 later.
    private static let checks: [(name: String, value: GoldenValue)] = {
        var results = CheckResults()
        let empty = CheckReport(applied: 7, age: nil, results)
        results.run = CheckRun(index: 1_003)
        results.run?.isRequested = true
        results.run?.percent = 60
        results.run?.state = .skipped(reason: "no memory")
        results.digest = StateDigest(index: 900, hash: transfer)
        results.add(FileDamage(path: "sstables/000012.sst", offset: 40_960, reason: "bad checksum"))
        results.add(FileDamage(path: "wal/hard-state", offset: nil, reason: "it is missing"))
        let full = CheckReport(applied: 1_010, age: 86_400, results)
        return [
            ("request-check", .message(.peerRequest(PeerRequest(id: 7, .change(.check))))),
            ("request-check-report", .message(.peerRequest(PeerRequest(id: 7, .checkReport)))),
            ("check-report-empty", .message(.peerReply(PeerReply(id: 7, .checkReport(empty))))),
            ("check-report", .message(.peerReply(PeerReply(id: 7, .checkReport(full))))),
        ]
    }()

    /// Added to version 2 later.
    private static let questions: [(name: String, value: GoldenValue)] = {
        func ask(_ subject: PeerRequest.Subject) -> GoldenValue {
            .message(.peerRequest(PeerRequest(id: .max, subject)))
        }
        func answer(_ outcome: PeerReply.Outcome) -> GoldenValue {
            .message(.peerReply(PeerReply(id: 7, outcome)))
        }
        return [
            ("ask-status", ask(.status)), ("ask-metrics", ask(.metrics)),
            ("ask-add", ask(.change(.setMember(nodeName: "node4", address: "10.0.0.4:8081", becomesVoter: false)))),
            ("ask-promote", ask(.change(.promote(nodeName: "node4")))),
            ("ask-remove", ask(.change(.remove(nodeName: "node4")))),
            ("ask-transfer", ask(.change(.transferLeadership(to: "node2")))),
            ("ask-transfer-to-any", ask(.change(.transferLeadership(to: nil)))),
            ("answer-text", answer(.text(ByteBuffer(string: "{}")))), ("answer-changed", answer(.changed(1_003))),
            ("answer-not-leader", answer(.notChanged(.notLeader(leader: nil)))),
            ("answer-no-such-member", answer(.notChanged(.noSuchMember("node4")))),
            ("answer-busy", answer(.notChanged(.busy("a member is being added")))),
            ("answer-impossible", answer(.notChanged(.impossible("node2 is the leader already")))),
            ("answer-not-ready", answer(.notChanged(.notReady("the node is stopping")))),
            ("answer-unknown", answer(.unknown)),
        ]
    }()

    private static let messages: [(name: String, value: GoldenValue)] = [
        (
            "vote-request",
            .message(
                .voteRequest(
                    VoteRequest(term: 8, isPreVote: false, isLeadershipTransfer: false, lastIndex: 1000, lastTerm: 6)))
        ),
        (
            "vote-request-pre-vote",
            .message(
                .voteRequest(
                    VoteRequest(term: 1, isPreVote: true, isLeadershipTransfer: false, lastIndex: 0, lastTerm: 0)))
        ),
        (
            "vote-request-hand-over",
            .message(
                .voteRequest(
                    VoteRequest(
                        term: maxTerm, isPreVote: false, isLeadershipTransfer: true, lastIndex: maxIndex,
                        lastTerm: maxTerm - 1)))
        ),
        ("vote-reply-granted", .message(.voteReply(VoteReply(term: maxTerm, isPreVote: false, isGranted: true)))),
        ("vote-reply-refused", .message(.voteReply(VoteReply(term: 0, isPreVote: false, isGranted: false)))),
        ("vote-reply-pre-vote", .message(.voteReply(VoteReply(term: 8, isPreVote: true, isGranted: true)))),
        (
            "append",
            .message(
                .append(AppendRequest(term: 7, previousIndex: 1000, previousTerm: 6, commit: 999, entries: entries)))
        ),
        (
            "append-first",
            .message(.append(AppendRequest(term: 1, previousIndex: 0, previousTerm: 0, commit: 0, entries: [])))
        ),
        (
            "append-last",
            .message(
                .append(
                    AppendRequest(
                        term: maxTerm, previousIndex: maxIndex - 1, previousTerm: 1, commit: maxIndex,
                        entries: [Entry(index: maxIndex, term: maxTerm, kind: .noOp, payload: ByteBuffer())])))
        ),
        ("append-reply-matched", .message(.appendReply(AppendReply(term: 7, outcome: .matched(1002))))),
        ("append-reply-matched-nothing", .message(.appendReply(AppendReply(term: 1, outcome: .matched(0))))),
        (
            "append-reply-rejected",
            .message(
                .appendReply(
                    AppendReply(term: 7, outcome: .rejected(previousIndex: 1000, hintIndex: 940, hintTerm: 5))))
        ),
        (
            "append-reply-rejected-all",
            .message(
                .appendReply(
                    AppendReply(term: maxTerm, outcome: .rejected(previousIndex: maxIndex, hintIndex: 0, hintTerm: 0))))
        ),
        ("heartbeat", .message(.heartbeat(Heartbeat(term: 7, commit: 1002, round: 42)))),
        ("heartbeat-last", .message(.heartbeat(Heartbeat(term: maxTerm, commit: maxIndex, round: .max)))),
        ("heartbeat-reply", .message(.heartbeatReply(HeartbeatReply(term: 7, round: 42, verified: 1002)))),
        ("heartbeat-reply-first", .message(.heartbeatReply(HeartbeatReply(term: 1, round: 0, verified: 0)))),
        ("read-index-request", .message(.readIndexRequest(ReadIndexRequest(term: 7, context: transfer)))),
        ("read-index-request-last", .message(.readIndexRequest(ReadIndexRequest(term: maxTerm, context: .max)))),
        ("read-index-reply", .message(.readIndexReply(ReadIndexReply(term: 7, context: transfer, index: 1002)))),
        (
            "read-index-reply-last",
            .message(.readIndexReply(ReadIndexReply(term: maxTerm, context: .max, index: LogIndex(1 << 40))))
        ),
        ("timeout-now", .message(.timeoutNow(TimeoutNow(term: 7)))),
        (
            "snapshot-offer",
            .message(
                .snapshotOffer(
                    SnapshotOffer(term: 7, transfer: transfer, index: 1002, indexTerm: 7, estimatedBytes: 1 << 30)))
        ),
        (
            "snapshot-offer-last",
            .message(
                .snapshotOffer(
                    SnapshotOffer(
                        term: maxTerm, transfer: .max, index: LogIndex(1 << 40), indexTerm: maxTerm,
                        estimatedBytes: 1 << 44)))
        ),
        ("snapshot-chunk-stored", chunk(1, .stored, records)),
        ("snapshot-chunk-zlib", chunk(1 << 20, .zlib, compressedRecords)),
        (
            "snapshot-end",
            .message(
                .snapshotEnd(
                    SnapshotEnd(
                        term: 7, transfer: transfer, chunks: 1, records: 3, rawBytes: 216, checksum: 2_817_582_974)))
        ),
        (
            "snapshot-end-large",
            .message(
                .snapshotEnd(
                    SnapshotEnd(
                        term: 7, transfer: transfer, chunks: 1 << 20, records: 1 << 30, rawBytes: 1 << 38,
                        checksum: .max)))
        ),
        ("snapshot-reply-wants", snapshotReply(7, .wants(sequence: 1))),
        ("snapshot-reply-installed", snapshotReply(7, .installed(1002))),
        ("snapshot-reply-refused", snapshotReply(7, .rejected)),
    ]
}
