import Configuration
import ConfigurationTesting
import Logging
import ServiceLifecycle
import Testing
import VikClient

/// The trait `Services`, against the cluster of `VIKDB_ENDPOINTS`. `make install-check` provides one.
@Suite(.serialized, .timeLimit(.minutes(5))) struct ServiceTests {
    private let db: VikClient
    private let prefix = "tests/\(UInt64.random(in: 0 ... .max))/"

    init() throws {
        db = try VikClient.fromEnvironment().withTimeout(.seconds(60))
    }

    @Test func providerPassesTheCompatibilityTest() async throws {
        let values = [
            "string": ("Hello", "Other Hello"), "int": ("42", "24"), "double": ("3.14", "2.72"),
            "bool": ("true", "no"), "bytes": ("bWFnaWM=", "bWFnaWMy"), "stringy/array": ("Hello,World", "Hello, Swift"),
            "inty/array": ("42,24", "16,32"), "doubly/array": ("3.14,2.72", "0.9,1.8"), "booly/array": ("1,0", "0,1,1"),
            "byteChunky/array": ("bWFnaWM=,bWFnaWMy", "bWFnaWM=,bWFnaWMy,bWFnaWM="),
        ]
        for (key, (value, other)) in values {
            try await db.put(prefix + key, value + "\n")
            try await db.put(prefix + "other/" + key, "\u{FEFF}" + other + "\r\n")
        }
        try await ProviderCompatTest(provider: VikProvider(db, prefix: prefix)).runTest()
    }

    @Test func onlyFetchingAsksTheClusterAndErrorsHideTheValue() async throws {
        try await db.put(prefix + "a", "hunter2")
        let provider = try await VikProvider(db, prefix: prefix, secretsSpecifier: .specific([prefix + "a"]))
        try await db.put(prefix + "a", "2")
        let error = try #require(throws: VikError.self) { try provider.value(forKey: ["a"], type: .int) }
        #expect(error.message.contains(prefix + "a"))
        #expect(!"\(error) \(provider) \(provider.snapshot())".contains("hunter2"))
        #expect(try await provider.fetchValue(forKey: ["a"], type: .int).value == ConfigValue(.int(2), isSecret: true))
    }

    @Test func watchYieldsOnlyWhenItsValueChanges() async throws {
        let provider = try await VikProvider(db, prefix: prefix)
        let running = Task { try await provider.run() }
        defer { running.cancel() }
        let config = ConfigReader(provider: provider)
        var seen: [Int] = []
        try await config.watchInt(forKey: "a", default: 0) { updates in
            for await value in updates.prefix(3) {
                seen.append(value)
                guard seen.count < 3 else { break }
                Task {
                    for _ in 0..<5 { try await db.increment(prefix + "other") }
                    try await db.increment(prefix + "a")
                }
            }
        }
        #expect(seen == [0, 1, 2])
    }

    @Test func gracefulShutdownReleasesTheKeysAndReturns() async throws {
        let mirror = try await db.mirror(prefix: prefix)
        let election = db.election(prefix + "leader") { _ in
            try? await Task.sleep(for: .seconds(1_000))
            throw VikError(.unavailable, "not a CancellationError")
        }
        let services: [any Service] = [mirror, db.registration(prefix + "me", ""), election, election]
        let group = ServiceGroup(services: services, logger: Logger(label: "test"))
        let running = Task { try await group.run() }
        _ = await mirror.snapshots().first { $0.entries.count == 2 }
        await group.triggerGracefulShutdown()
        try await running.value
        #expect(try await db.mirror(prefix: prefix).snapshot.entries.isEmpty)
    }

    /// Starts a leader and a standby, and shuts them down once `lead` runs.
    private func shutDown(grace: Duration, lead: @escaping @Sendable () async throws -> Void) async throws {
        let (terms, announcer) = AsyncStream<Void>.makeStream()
        let election = db.election(prefix + "leader", shutdownGrace: grace) { _ in
            announcer.yield()
            try await gracefulShutdown()
            try await lead()
        }
        let group = ServiceGroup(services: [election, election], logger: Logger(label: "test"))
        let running = Task { try await group.run() }
        for await _ in terms { break }
        await group.triggerGracefulShutdown()
        try await running.value
        #expect(try await db.get(prefix + "leader") == nil)
    }

    @Test func leaderKeepsItsLockAndFinishesDuringTheGracePeriod() async throws {
        try await shutDown(grace: .seconds(1_000)) {
            try await Task.sleep(for: .milliseconds(500))
            #expect(try await db.get(prefix + "leader") != nil)
            try await db.put(prefix + "finished", "")
        }
        #expect(try await db.get(prefix + "finished") != nil)
    }

    @Test func leaderIsCancelledAfterTheGracePeriod() async throws {
        try await shutDown(grace: .milliseconds(200)) { try await Task.sleep(for: .seconds(1_000)) }
    }

    @Test func lossEndsTheGracePeriod() async throws {
        try await shutDown(grace: .seconds(1_000)) {
            try await db.delete(prefix + "leader")
            try await Task.sleep(for: .seconds(1_000))
        }
    }

    @Test func errorOfTheLeaderEndsTheElectionEvenIfItIsALostLock() async {
        let error = VikError(.lockLost, "another lock")
        await #expect(throws: error) { try await db.election(prefix + "leader") { _ in throw error }.run() }
    }

    @Test func largeMirrorMakesAtMostTenSnapshotsASecond() async throws {
        for batch in 0..<100 {
            _ = try await db.transaction { for key in 0..<1_000 { $0.put("\(prefix)\(batch)/\(key)", "value") } }
        }
        let mirror = try await db.mirror(prefix: prefix)
        let running = Task { try await mirror.run() }
        defer { running.cancel() }
        let start = ContinuousClock.now
        let snapshots = mirror.snapshots().prefix { $0.entries.count < 101_000 }
        async let counting = snapshots.reduce(0) { count, _ in count + 1 }
        for key in 0..<1_000 { try await db.put("\(prefix)new/\(key)", "value") }
        let count = await counting
        let time = ContinuousClock.now - start
        print("1,000 changes to 100,000 keys made \(count) snapshots in \(time)")
        #expect(Double(count - 2) <= time / .milliseconds(100))
    }

    @Test func leaderThatNoticesItsLossFirstCompetesAgain() async throws {
        let election = db.election(prefix + "leader") { _ in
            if try await db.increment(prefix + "terms") < 5 { try await db.delete(prefix + "leader") }
        }
        try await election.run()
        #expect(try await db.get(prefix + "terms")?.value == "5")
    }
}
