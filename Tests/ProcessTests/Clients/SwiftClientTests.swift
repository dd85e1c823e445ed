import Glibc
import Testing
import VikClient
import VikTestSupport

extension ProcessTests {
    /// `VikClient` against real nodes.
    @Suite(.ownThreads) struct SwiftClientTests {
        private func withCluster(
            flags: [String] = [], _ body: (ClusterProcess, VikClient) async throws -> Void
        ) async throws {
            let cluster = ClusterProcess(flags: flags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            try await body(cluster, cluster.newClient())
        }

        @Test func rangeDeleteIsOpenOnlyWhereItsBoundIsLeftOut() async throws {
            try await withCluster { _, db in
                for key in ["a", "b", "c"] { try await db.put(key, "") }
                let error = await #expect(throws: VikError.self) {
                    try await db.transaction { $0.delete(from: "b", to: "") }
                }
                #expect(error?.code == .badRequest)
                _ = try await db.transaction {
                    $0.delete(from: "c")
                    $0.delete(to: "b")
                }
                #expect(try await db.scan().all().map(\.key) == ["b"])
            }
        }

        @Test func batchStoresAllKeysAtOneVersionOrNone() async throws {
            try await withCluster { _, db in
                let version = try await db.put(contentsOf: ["a": "1", "b": ""], expiresAfter: .seconds(600))
                let tooMany = (0...1_000).map { (key: "c\($0)", value: "") }
                await #expect(throws: VikError.self) { try await db.put(contentsOf: tooMany) }
                let entries = try await db.scan().all()
                #expect(entries.map(\.key) == ["a", "b"] && entries.map(\.value) == ["1", ""])
                #expect(entries.allSatisfy { $0.version == version && $0.expiresIn != nil })
                #expect(try await db.increment("low", by: .min) == .min)
            }
        }

        /// Keys consist of bytes that are special in URLs, JSON, Base64 or UTF-8.
        @Test func randomOperationsMatchADictionary() async throws {
            var random = Seeds.announced()
            let alphabet = Array("/+% \"".utf8) + [0, 0xFB, 0xFF]
            func bytes(_ counts: ClosedRange<Int>) -> [UInt8] {
                (0..<Int.random(in: counts, using: &random)).map { _ in alphabet.randomElement(using: &random)! }
            }
            // An election makes the client retry, and a retried write may not report all its results.
            try await withCluster(flags: ClusterProcess.stableLeaderFlags) { _, db in
                var model: [[UInt8]: VikClient.Entry] = [:]
                for _ in 0..<Repetitions.choose(sample: 150, exhaustive: 600) {
                    let key = bytes(1...2)
                    let value = bytes(0...5)
                    let matches = model.keys.filter { $0.starts(with: key) }.sorted { $0.lexicographicallyPrecedes($1) }
                    func stored(_ version: UInt64) {
                        model[key] = VikClient.Entry(key: key.vikBytes, value: value.vikBytes, version: version)
                    }
                    switch Int.random(in: 0..<10, using: &random) {
                    case 0:
                        try await db.delete(key)
                        model[key] = nil
                    case 1:
                        #expect(try await db.delete(prefix: key) == matches.count)
                        for match in matches { model[match] = nil }
                    case 2:
                        let scan = db.scan(prefix: key).pageSize(2)
                        let expected = matches.compactMap { model[$0] }
                        #expect(try await scan.all() == expected)
                        #expect(try await scan.descending().all() == expected.reversed())
                    case 3:
                        let error = await #expect(throws: VikError.self) {
                            try await db.put(key, value, if: model[key] == nil ? .exists : .absent)
                        }
                        #expect(error?.code == .preconditionFailed && error?.currentVersion == model[key]?.version)
                    case 4:
                        let result = try await db.transaction(if: [.absent(key)]) {
                            $0.get(key)
                            $0.put(key, value)
                        } else: {
                            $0.get(key)
                        }
                        var expected: [VikClient.OperationResult] = [.missing, .done]
                        if let entry = model[key] { expected = [.found(entry)] }
                        // A slow sync causes a retry too, and a replay has no values.
                        if result.isReplayed, result.results.first == .omitted { expected[0] = .omitted }
                        #expect(result.results == expected)
                        if result.succeeded { stored(result.version) }
                    case 5:
                        let result = try await db.transaction(if: [.value(of: key, .equal, model[key]?.value ?? "")]) {
                            $0.get(key)
                        }
                        #expect(result.succeeded == (model[key] != nil))
                    default: stored(try await db.put(key, value))
                    }
                    #expect(try await db.get(key) == model[key])
                }
                #expect(Set(try await db.scan().snapshot().pageSize(3).all()) == Set(model.values))
            }
        }

        /// Every acknowledged put appears exactly once in a watch, although leaders are killed and frozen.
        @Test func writesAndWatchesSurviveFailovers() async throws {
            try await withCluster { cluster, db in
                let start = VikClient.Position(version: try await db.put("start", ""))
                let watched = Task {
                    try await db.watch(prefix: "k/", after: start).prefix { $0.key != "k/end" }.map { $0.version }.all()
                }
                let isDone = Shared(false)
                let writes = Shared(0)
                let writers = (0..<8).map { number in
                    Task {
                        var versions: [UInt64] = []
                        while !isDone.value {
                            versions.append(try await db.put("k/\(number)", ""))
                            writes.change { $0 += 1 }
                        }
                        return versions
                    }
                }
                defer { isDone.change { $0 = true } }
                try await failLeaders(of: cluster, times: Repetitions.choose(sample: 2, exhaustive: 4))
                try await eventually("enough writes") { writes.value > 100 }
                isDone.change { $0 = true }
                var acknowledged: [UInt64] = []
                for writer in writers { acknowledged += try await writer.value }
                try await db.put("k/end", "")
                let seen = try await watched.value
                let areEqual = seen == acknowledged.sorted()
                #expect(areEqual && seen.count > 100, "\(acknowledged.count) acknowledged, \(seen.count) seen")
            }
        }

        private func failLeaders(of cluster: ClusterProcess, times: Int) async throws {
            for round in 0..<times {
                try await Task.sleep(for: .milliseconds(500))
                let leader = try cluster.waitForLeader()
                if round == 1 { leader.signal(SIGSTOP) } else { leader.kill() }
                try await Task.sleep(for: round == 1 ? .seconds(4) : .milliseconds(300))
                if round == 1 { leader.signal(SIGCONT) } else { try leader.start() }
                try leader.waitUntilReady()
            }
        }

        @Test func aLockHasOneHolderThroughFailovers() async throws {
            try await withCluster { cluster, _ in
                let lastFence = Shared<UInt64>(0)
                let turns = Shared(0)
                let isDone = Shared(false)
                let contenders = (0..<4).map { _ in
                    Task {
                        let db = cluster.newClient()
                        while !isDone.value {
                            try await db.withLock("lock") { fence in
                                #expect(fence > lastFence.value)
                                lastFence.change { $0 = fence }
                                try await Task.sleep(for: .milliseconds(20))
                                #expect(fence == lastFence.value)
                            }
                            turns.change { $0 += 1 }
                        }
                    }
                }
                defer { isDone.change { $0 = true } }
                try await failLeaders(of: cluster, times: Repetitions.choose(sample: 2, exhaustive: 3))
                try await eventually("enough turns") { turns.value > 2 * contenders.count }
                isDone.change { $0 = true }
                for contender in contenders { try await contender.value }
            }
        }

        @Test(.tags(.realTime)) func aLockIsRenewedAndReleased() async throws {
            try await withCluster { cluster, db in
                let isHeld = Shared(false)
                let holder = Task {
                    try await db.withLock("lock", ttl: .seconds(6)) { _ in
                        isHeld.change { $0 = true }
                        try await Task.sleep(for: .seconds(100))
                    }
                }
                try poll(for: "the lock") { isHeld.value ? () : nil }
                for contender in [db, cluster.newClient()] {
                    let error = await #expect(throws: VikError.self) {
                        try await contender.withLock("lock", wait: .seconds(3.5)) { _ in }
                    }
                    #expect(error?.code == .lockHeld)
                }
                let endpoint = "http://127.0.0.1:\(cluster.nodes[0].apiPort)"
                let command = ["lock", "lock", "-wait", "0", "-endpoints", endpoint, "--", "true"]
                #expect(try Finished(Program.vikdb, command).exit == .code(2))
                holder.cancel()
                await #expect(throws: CancellationError.self) { try await holder.value }
                #expect(try await db.get("lock") == nil)

                // An error of the body is passed on, even one that the lock itself would retry.
                let own = VikError(.unavailable, "from the body")
                await #expect(throws: own) { try await db.withLock("lock", wait: .zero) { _ in throw own } }
            }
        }

        @Test(.tags(.realTime), arguments: [true, false]) func aLostLockCancelsItsBodyInTime(isDeleted: Bool)
            async throws
        {
            // A deletion must be noticed long before the lease would expire.
            let ttl: Duration = isDeleted ? .seconds(60) : .seconds(5)
            try await withCluster { cluster, db in
                let error = await #expect(throws: VikError.self) {
                    try await db.withLock("lock", ttl: ttl) { _ in
                        if isDeleted { _ = try? await db.delete("lock") }
                        for node in cluster.nodes where !isDeleted { node.signal(SIGSTOP) }
                        try await Task.sleep(for: ttl - .milliseconds(100))
                        Issue.record("the body outlived its lease")
                    }
                }
                #expect(error?.code == .lockLost)
            }
        }

        @Test func lockAcquisitionCostsTheSameHoweverManyTasksWait() async throws {
            try await withCluster { _, db in
                let before = try await db.put("mark", "")
                try await withThrowingDiscardingTaskGroup { group in
                    for _ in 0..<100 { group.addTask { try await db.withLock("lock") { _ in } } }
                }
                let entries = try await db.put("mark", "") - before
                #expect(300...700 ~= entries)
            }
        }

        private actor Worker {
            private var turns = 0

            func work(_ db: VikClient, on key: some VikBytesConvertible) async throws -> Int {
                try await db.withLock(key) { _ in self.turns += 1 }
                try await db.withLease { _ in self.turns += 1 }
                return turns
            }
        }

        @Test func lockAndLeaseClosuresCanMutateActorState() async throws {
            try await withCluster { _, db in
                let turns = try await Worker().work(db, on: "lock")
                #expect(turns == 2)
            }
        }

        @Test func keysExpireByTTLOrLeaseAndWatchesReportWhy() async throws {
            try await withCluster { _, db in
                let start = VikClient.Position(version: try await db.put("a", "", expires: .after(.seconds(100))))
                try await db.put("a", "new", expires: .unchanged)
                #expect(try await db.get("a")?.expiresIn ?? .zero > .seconds(60))
                let lease = try await db.withLease { lease in
                    try await db.put("b", "", expires: .with(lease))
                    try await db.renew(lease)
                    #expect(try await db.get("b")?.lease == lease)
                    return lease
                }
                let error = await #expect(throws: VikError.self) { try await db.renew(lease) }
                #expect(error?.code == .leaseNotFound)
                try await db.revoke(lease)
                try await db.put("b", "", expires: .after(.seconds(1)))
                let changes = try await db.watch(key: "b", after: start).prefix(4).all()
                #expect(changes.map(\.kind) == [.put, .leaseEnded, .put, .expired])

                let foreign = db.watch(key: "a", after: VikClient.Position("1@1234"))
                let gone = await #expect(throws: VikError.self) { try await foreign.prefix(1).all() }
                #expect(gone?.code == .gone)
                let state = try await foreign.events(initialState: true).prefix(2).all()
                #expect(state.first == .reset)
                guard case .item(let item)? = state.last else {
                    Issue.record("no item in \(state)")
                    return
                }
                #expect(item.value == "new")
                #expect(item.version == (try await db.get("a"))?.version)
                #expect(item.expiresIn != nil)
            }
        }

        @Test func clientUsesMutualTLSAndRejectsAnUntrustedServer() async throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let key = directory.path + "/node.key"
            let ca = directory.path + "/ca.pem"
            TextFile.write(TextFile.read(Certificates.path("node.key")), to: key)
            // As saved on Windows.
            TextFile.write(
                "\u{FEFF}" + TextFile.read(Certificates.path("authority.pem")).replacing("\n", with: "\r\n"), to: ca)
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/node",
                flags: [
                    "-tls-cert-file", Certificates.path("node.pem"), "-tls-key-file", key, "-tls-client-ca-file", ca,
                ])
            defer { node.kill() }
            try node.start()
            func client(trusting ca: String) throws -> VikClient {
                let tls = try VikClient.TLS(
                    caFile: ca, certificateFile: Certificates.path("client.pem"),
                    keyFile: Certificates.path("client.key"))
                // The first request also waits for the node to start.
                return VikClient(
                    ["https://127.0.0.1:\(node.apiPort)"], timeout: .seconds(hangTimeout),
                    configuration: .init(tls: tls))
            }
            let value = [UInt8](repeating: 7, count: 1 << 20)
            try await client(trusting: ca).put("a", value)
            let isSame = try await client(trusting: ca).get("a")?.value == value.vikBytes
            #expect(isSame)
            let distrustful = try client(trusting: Certificates.path("other-authority.pem")).withTimeout(.seconds(1))
            // On a busy machine the timeout may pass before the first handshake has failed.
            try await eventually("an error that names the untrusted certificate") {
                let error = await #expect(throws: VikError.self) { try await distrustful.put("a", "") }
                let rejection = try #require(error)
                #expect(rejection.outcome == .notApplied)
                return rejection.message.contains("trusted CA")
            }
        }
    }
}

extension ClusterProcess {
    fileprivate func newClient() -> VikClient {
        VikClient(nodes.map { "http://127.0.0.1:\($0.apiPort)" }, timeout: .seconds(30))
    }
}

extension AsyncSequence {
    fileprivate func all() async throws -> [Element] { try await reduce(into: []) { $0.append($1) } }
}
