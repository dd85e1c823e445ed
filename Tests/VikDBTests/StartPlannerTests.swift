import Foundation
import Testing
import VikDB
import VikNode
import VikTestSupport
import VikWire

/// Compares the planner with the decisions that `start-decisions.txt` lists.
@Suite struct StartPlannerTests {
    static let own = try! HostPort.parse("a:1")
    static let others = try! ["b:1", "c:1"].map { try HostPort.parse($0) }
    static let store = StoreID(high: 1, low: 1)
    static let cluster = ClusterID(high: 9, low: 9)

    static func member(_ id: UInt64, _ store: UInt64, _ address: String, _ nodeName: String) -> Member {
        Member(
            id: MemberID(rawValue: id), store: StoreID(high: store, low: store), address: address, nodeName: nodeName)
    }

    static let peers = [member(2, 2, "b:1", "n2"), member(3, 3, "c:1", "n3")]
    static let stores: [(name: String, members: [Member]?)] = [
        ("empty", nil), ("member", [member(1, 1, "a:1", "n1")] + peers),
        ("other-store", [member(1, 8, "a:1", "n1")] + peers), ("skipped", [member(1, 0, "a:1", "")] + peers),
        ("other-skipped", [member(1, 0, "d:1", "")] + peers), ("removed", peers),
        ("standalone", [member(1, 1, "", Member.loneName)]), ("only-member", [member(1, 1, "a:1", "n1")]),
        ("quoted", [member(1, 1, "a:1", "'n1' # first")] + peers),
        ("other-name", [member(1, 1, "a:1", "n7")] + peers),
        ("name-taken", [member(1, 1, "a:1", ""), member(2, 2, "b:1", "n1")]),
    ]

    /// `-join` is tried with each kind of founders file and `-bootstrap-without`.
    static let starts: [(name: String, start: NodeSettings.Start?, file: [HostPort]?)] = {
        func join(_ members: [HostPort], without absent: [HostPort] = []) -> NodeSettings.Start {
            var join = NodeSettings.Join(members: members, port: 1)
            join.bootstrapWithout = absent
            return .joining(join)
        }
        return [
            ("no-flags", nil, nil), ("cluster", .bootstrap(.init(cluster: [own] + others, port: 1)), nil),
            ("cluster-of-one", .bootstrap(.init(cluster: [own], port: 1)), nil),
            ("cluster-of-others", .bootstrap(.init(cluster: others, port: 1)), nil),
            ("join", join(others), nil), ("join-itself", join([own]), nil),
            ("join+file", join(others), [own] + others), ("join+without", join(others, without: [others[0]]), nil),
            ("join+file+without", join(others, without: [others[0]]), [own] + others),
            ("join+file+stranger", join(others, without: [others[0]]), [own, others[1]]),
        ]
    }()

    static let replies: [(name: String, reply: JoinedMember)] = [
        ("reply", cluster), ("foreign-reply", ClusterID(high: 7, low: 7)),
    ].map { name, cluster in
        let configuration = Configuration(clusterID: cluster, members: [member(44, 0, "e:1", "n1")] + peers)
        return (name, JoinedMember(id: MemberID(rawValue: 44), configuration: configuration))
    }

    struct Case {
        var flags: NodeSettings.Replication?
        var stored: Configuration?
        var file: [HostPort]?
        var membersToAsk: [HostPort]
        var reply: JoinedMember?
    }

    static func table(_ decide: (Case) throws -> String) -> [String] {
        var rows: [String] = []
        func add(_ name: String, _ start: Case) -> String {
            let decision: String
            do { decision = try decide(start) } catch {
                decision = "reject: " + "\(error)".split(separator: " ").prefix(10).joined(separator: " ")
            }
            rows.append("\(name) -> \(decision)")
            return decision
        }
        let changes = try! AddressChanges([
            (own, HostPort.parse("a:2")), (HostPort.parse("z:1"), HostPort.parse("z:2")),
        ])
        for (flagName, start, file) in starts {
            for (storeName, members) in stores {
                for extra in start == nil ? [""] : ["", " restarted", " new-addresses"] {
                    var flags = start.map { NodeSettings.Replication(nodeName: "n1", start: $0) }
                    if extra == " new-addresses" { flags?.addressChanges = changes }
                    var start = Case(
                        flags: flags, stored: members.map { Configuration(clusterID: cluster, members: $0) },
                        file: file,
                        membersToAsk: extra == " restarted" ? [others[1]] : [])
                    guard add("\(flagName) \(storeName)\(extra)", start).hasPrefix("ask") else { continue }
                    for (replyName, reply) in replies {
                        start.reply = reply
                        _ = add("\(flagName) \(storeName)\(extra) \(replyName)", start)
                    }
                }
            }
        }
        return rows
    }

    static func verdicts(_ judge: (JoinedMember, MemberIdentity, Bool, ClusterID, Bool) -> String) -> [String] {
        var random = SplitMix64(seed: 1)
        let clusters = [
            ("own", cluster), ("other", ClusterID(high: 7, low: 7)), ("successor", cluster.successor(using: &random)),
        ]
        let identity = MemberIdentity(
            id: MemberID(rawValue: 1), store: store, nodeName: "n1", address: own, apiAddress: APIAddress("a:2"))
        var rows: [String] = []
        for (clusterName, replying) in clusters {
            for member in [1, 44].flatMap({ id in ["a:1", "e:1"].map { member(id, 0, $0, "n1") } }) {
                let reply = JoinedMember(
                    id: member.id, configuration: Configuration(clusterID: replying, members: [member] + peers))
                for state in ["founding", "joined", "entries"] {
                    for flag in ["cluster", "join"] {
                        let verdict = judge(
                            reply, identity, flag == "cluster", state == "founding" ? .zero : cluster,
                            state == "entries")
                        rows.append(
                            "\(flag) \(state), \(clusterName) has \(member.id) at \(member.address) -> \(verdict)")
                    }
                }
            }
        }
        return rows
    }

    private static func decide(_ start: Case) throws -> String {
        var planner = StartPlanner(start.flags, store: store, stored: start.stored)
        planner.founders = start.file.map { .init(path: "founders", addresses: $0) }
        planner.restart.membersToAsk = start.membersToAsk
        planner.isLocal = { $0 == "a" }
        func describe(_ verb: String, _ own: OwnMember) -> String {
            "\(verb) \(own.id) \(own.nodeName) at \(own.address?.description ?? "none") \(own.peers.map(\.address))"
                + (own.bootstrapWithout.isEmpty ? "" : " without \(own.bootstrapWithout)")
                + (own.keepsAddress ? "" : " movable") + (own.contacts.isEmpty ? "" : " contacts \(own.contacts)")
                + (own.warnings.isEmpty ? "" : " warnings \(own.warnings.count)")
        }
        switch try planner.plan(reply: start.reply) {
        case .standalone(let own): return describe("standalone", own)
        case .found(let own): return describe("found", own)
        case .resume(let own): return describe("resume", own)
        case .ask(let question):
            return "ask \(question.members)" + (question.keepsAddress ? "" : " movable")
                + (question.mayLackDisk ? " notice" : "")
        }
    }

    @Test func everyCombinationIsDecidedAsRecorded() throws {
        let verdicts = Self.verdicts { reply, own, keepsAddress, cluster, hasEntries in
            switch StartPlanner.judge(
                reply, as: own, keepsAddress: keepsAddress, cluster: cluster, hasEntries: hasEntries)
            {
            case .carryOn: "carry on"
            case .isElsewhere: "elsewhere"
            case .restart(let reason): "restart: " + reason.prefix(21)
            }
        }
        let recorded = try String(contentsOf: Fixtures.folder("start-decisions.txt"), encoding: .utf8)
        let rows = (Self.table(Self.decide) + verdicts).filter { !Self.isSkippedFounderWithFile($0) }
        let expectedRows = recorded.split(separator: "\n").map(String.init).filter {
            !Self.isSkippedFounderWithFile($0)
        }
        #expect(rows.count == expectedRows.count)
        for (row, expected) in zip(rows, expectedRows) { #expect(row == expected) }
    }

    private static func isSkippedFounderWithFile(_ row: String) -> Bool {
        row.hasPrefix("join+file") && row.contains(" skipped") && !row.contains("restarted")
    }

    @Test func emptyFounderAsksTheOthersAtTheirNewAddresses() throws {
        var flags = NodeSettings.Replication(nodeName: "n1", start: .joining(.init(members: Self.others, port: 1)))
        flags.addressChanges = AddressChanges([(Self.others[0], try HostPort.parse("b:2"))])
        let start = Case(flags: flags, file: [Self.own] + Self.others, membersToAsk: [])
        #expect(try Self.decide(start).hasPrefix("ask [b:2, c:1]"))
    }

    /// Release 0.10.0 asked, and waited for ever if the cluster had not recorded its name.
    @Test func skippedFounderWithAFoundersFileFindsItselfByItsAddress() {
        let rows = Self.table(Self.decide).filter(Self.isSkippedFounderWithFile)
        #expect(rows.count == 6)
        for row in rows { #expect(row.contains("-> resume 1 n1 at a:"), "\(row)") }
    }
}
