import NIOCore
import Testing
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

@Suite struct LeaseIDTests {
    private struct Store {
        let engine: Engine

        init(cluster: UInt64 = 1, level: Level = .leaseIDs) throws {
            engine = try Engine.open()
            try configure(cluster: cluster, level: level)
        }

        func configure(cluster: UInt64, level: Level = .leaseIDs) throws {
            let member = Member(id: MemberID(rawValue: 1), store: .zero, address: "a:1", nodeName: "a")
            let configuration = Configuration(
                clusterID: ClusterID(high: 1, low: cluster), members: [member], level: level)
            try apply(.configuration, configuration.encoded())
        }

        @discardableResult
        func apply(_ kind: EntryKind, _ payload: ByteBuffer) throws -> CommandResult? {
            try engine.apply([Entry(index: engine.appliedIndex + 1, term: 1, kind: kind, payload: payload)]).first
                ?? nil
        }

        /// Nil if the chosen id is taken.
        func grant(choosing etcdID: UInt64? = nil) throws -> LeaseID? {
            let command: LeaseCommand =
                etcdID.map { .grantChosen(etcdID: $0, ttl: .seconds(9)) } ?? .grant(ttl: .seconds(9))
            guard case .leased(.granted(let id)) = try apply(.lease, command.encoded()) else { return nil }
            return id ?? LeaseID(grantedAt: engine.appliedIndex)
        }
    }

    @Test func clustersWithTheSameHistoryGrantDifferentIDs() throws {
        let ids = try (1...5).map { try #require(try Store(cluster: $0).grant()) }.sorted()
        #expect(zip(ids, ids.dropFirst()).allSatisfy { $1.rawValue - $0.rawValue > 1_000_000 })
        #expect(ids[4] < LeaseID(rawValue: 1 << 53))
    }

    @Test func leasesFromBeforeTheUpgradeKeepTheirIDs() throws {
        let store = try Store(level: .tokens)
        #expect(try store.grant() == 2)
        try store.configure(cluster: 1)
        #expect(try #require(try store.grant()) > LeaseID(rawValue: 1 << 40))
        #expect(try store.apply(.lease, LeaseCommand.end(2).encoded()) == .leased(.ended(keys: 0)))
    }

    /// A restore gives the cluster a new id. Lock queues are ordered by lease id.
    @Test func idsKeepRisingWhenTheClusterIDChanges() throws {
        let store = try Store()
        let first = try #require(try store.grant())
        try store.configure(cluster: 2)
        #expect(try store.grant()?.rawValue == first.rawValue + 2)
    }

    @Test func generatedIDSkipsOneThatAClientHasChosen() throws {
        let store = try Store()
        let first = try #require(try store.grant())
        let chosen = LeaseID(rawValue: first.rawValue + 2)
        #expect(try store.grant(choosing: chosen.rawValue) == chosen)
        let next = try #require(try store.grant())
        #expect(next > chosen)
        #expect(try store.grant()?.rawValue == next.rawValue + 1)
        #expect(try store.grant(choosing: next.rawValue) == nil)
    }

    /// Stored ids depend on these functions.
    @Test func idsFollowTheSpecification() {
        #expect(LeaseID(etcdID: (1 << 53) - 1).rawValue == (1 << 53) - 1)
        #expect(LeaseID(etcdID: .max) == 4_598_144_520_928_635)
        #expect(LeaseID.firstOffset(in: ClusterID(high: 1, low: 2)) == 39_408_947_973_867)
    }
}
