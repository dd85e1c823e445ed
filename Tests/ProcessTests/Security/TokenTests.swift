import FoundationEssentials
import Glibc
import Testing
import VikClient
import VikTestSupport

extension ProcessTests {
    /// Tokens with real nodes, `VikClient` and the command line.
    @Suite(.ownThreads) struct TokenTests {
        private static func client(_ endpoints: some Sequence<String>, token: String?) -> VikClient {
            VikClient(Array(endpoints), configuration: .init(token: token))
        }

        /// Clients do not retry a change of tokens whose outcome an election has left unknown.
        private static func stableCluster() throws -> SecuredCluster {
            try SecuredCluster(flags: ClusterProcess.stableLeaderFlags)
        }

        /// Each client has one node, so that followers forward. Any error fails the test.
        @Test(.tags(.realTime)) func noRequestFailsWhileTokensAreEnforcedAndRotated() async throws {
            let secured = try Self.stableCluster()
            defer { extendLifetime(secured) }
            let anonymous = Self.client(secured.endpoints, token: nil)
            let admin = Self.client(
                secured.endpoints, token: try await anonymous.createToken("ops", allowing: ["admin"]))
            let token = try await admin.createToken("app", allowing: ["read:app/", "write:app/"])
            let clients = secured.endpoints.map { Self.client([$0], token: token) }
            let total = try await withThrowingTaskGroup(of: Int64.self) { group in
                let end = ContinuousClock.now + .seconds(4)
                for db in clients + clients {
                    group.addTask {
                        var count: Int64 = 0
                        while .now < end {
                            try await db.withLock("app/lock") { _ in _ = try await db.increment("app/n") }
                            _ = try await db.get("app/n")
                            count += 1
                        }
                        return count
                    }
                }
                for mode in [VikClient.TokenMode.observe, .enforce] {
                    try await Task.sleep(for: .milliseconds(500))
                    try await admin.setTokenMode(mode)
                }
                for _ in 0..<3 {
                    let next = try await admin.beginRotation(ofToken: "app")
                    for db in clients { try db.replaceToken(with: next) }
                    // Requests that were sent with the old secret end.
                    try await Task.sleep(for: .milliseconds(700))
                    try await admin.finishRotation(ofToken: "app")
                }
                return try await group.reduce(0, +)
            }
            #expect(try await admin.get("app/n")?.value.description == "\(total)")
            for db in [anonymous, Self.client(secured.endpoints, token: token)] {
                let error = await #expect(throws: VikError.self) { try await db.get("app/n") }
                #expect(error?.code == .unauthorized)
            }
        }

        @Test func aLockLostToARevocationNamesTheCause() async throws {
            let secured = try Self.stableCluster()
            defer { extendLifetime(secured) }
            let anonymous = Self.client(secured.endpoints, token: nil)
            let admin = Self.client(
                secured.endpoints, token: try await anonymous.createToken("ops", allowing: ["admin"]))
            try await admin.setTokenMode(.enforce)
            let db = Self.client(
                secured.endpoints, token: try await admin.createToken("app", allowing: ["read:", "write:"]))
            let error = await #expect(throws: VikError.self) {
                try await db.withLock("lock", ttl: .seconds(8)) { _ in
                    try await admin.deleteToken("app")
                    try await Task.sleep(for: .seconds(20))
                }
            }
            #expect(error?.code == .lockLost && error?.message.contains("the token is not valid") == true)
        }

        @Test(arguments: ["rm $f", "sed -i 's/^/# /' $f", "echo disabled > $f", "chmod 644 $f"])
        func rootTokenIsWithdrawnOnceItsFileNoLongerGrantsIt(change: String) throws {
            let secured = try SecuredCluster()
            defer { extendLifetime(secured) }
            let node = secured.cluster.nodes[0]
            try node.waitUntilReady()
            let token = try String(contentsOfFile: secured.rootTokenFile, encoding: .utf8).filter { !$0.isNewline }
            func status() throws -> Int {
                try node.client().request("GET", "/auth/self", headers: ["Authorization: Bearer " + token]).status
            }
            #expect(try status() == 200)
            _ = try Finished("/bin/sh", ["-c", "f=\(secured.rootTokenFile); " + change])
            node.signal(SIGHUP)
            _ = try poll(for: "the reload") { try status() == 401 ? true : nil }
        }

        @Test(.tags(.realTime)) func runningCommandsFollowARotationOfTheirTokenFile() throws {
            let secured = try Self.stableCluster()
            let shell = CommandShell(endpoints: secured.endpoints)
            defer { extendLifetime((secured, shell)) }
            let admin = "export VIKDB_TOKEN_FILE=\(secured.rootTokenFile); "
            try shell.run(
                admin
                    + "vikdb token create app -allow read-all,write-all > app; vikdb token mode enforce; vikdb put k 1")
            let watcher = try shell.start("watch", "exec vikdb watch k -initial -limit 2 -token-file app")
            let holder = try shell.start(
                "lock",
                "exec vikdb lock l -ttl 8s -token-file app -- sh -c 'echo held; until [ -e end ]; do sleep 0.1; done'")
            try poll(for: "both") { watcher.output.contains("1") && holder.output == "held\n" ? () : nil }
            // A holder that cannot renew its lease gives up after four fifths of the TTL, which the pause outlasts.
            try shell.run(
                admin
                    + "vikdb token rotate app > new; mv new app; vikdb token rotate app -finish; "
                    + "sleep 7; vikdb put k 2; touch end"
            )
            #expect(try holder.wait() == .code(0), "\(holder.errors)")
            #expect(try watcher.wait() == .code(0), "\(watcher.errors)")
        }

        @Test func tokenListShowsAUseAtAnotherNode() throws {
            let secured = try Self.stableCluster()
            let shell = CommandShell(endpoints: [secured.endpoints[0]])
            defer { extendLifetime((secured, shell)) }
            let list = try shell.run(
                "vikdb token create app -allow read-all > old; vikdb token rotate app > new; "
                    + "vikdb token self -token-file new -endpoints \(secured.endpoints[2]) >&2; vikdb token list")
            #expect(
                list.output.contains("old secret not used since") && list.output.contains("new secret last used"),
                "\(list)")
        }

        /// A node that rejects this machine's address sends the same code, so the other nodes are worth a try.
        @Test func forbiddenBackupIsTriedOnceAtEachNode() throws {
            let secured = try Self.stableCluster()
            let shell = CommandShell(endpoints: secured.endpoints)
            defer { extendLifetime((secured, shell)) }
            let run = try shell.run(
                "vikdb token create app -allow read-all > app; "
                    + "vikdb token mode enforce -token-file \(secured.rootTokenFile); "
                    + "vikdb backup b -token-file app")
            #expect(run.exit == .code(2), "\(run.errors)")
            #expect(run.errors.ranges(of: "may not take backups").count == secured.endpoints.count, "\(run.errors)")
        }

        @Test func clustersThatAreFoundedAlikeGrantDifferentLeaseIDs() throws {
            let ids = try (0..<2).map { _ in
                let node = try SingleNode()
                defer { extendLifetime(node) }
                return try CommandShell(node).run("vikdb lease grant 60").output
            }
            #expect(ids[0] != ids[1] && ids.allSatisfy { UInt64($0.dropLast()) != nil }, "\(ids)")
        }

        @Test func commandsSendTheTokenAndEnforcementSurvivesARestartAndARestore() throws {
            let secured = try Self.stableCluster()
            let files = TemporaryDirectory()
            defer { extendLifetime((secured, files)) }
            let nodes = secured.cluster.nodes
            func run(_ arguments: String..., as tokenFile: String? = secured.rootTokenFile) throws -> Finished {
                let flags =
                    ["-endpoints", secured.endpoints.joined(separator: ",")]
                    + (tokenFile.map { ["-token-file", $0] } ?? [])
                return try Finished(Program.vikdb, arguments + flags)
            }
            let app = files.path + "/app"
            let backup = files.path + "/backup"
            TextFile.write(try run("token", "create", "app", "-allow", "read-all, write-all").output, to: app)
            #expect(try run("token", "mode", "enforce").exit == .code(0))
            // A node shows its metrics to anyone until it has applied the change.
            for node in nodes {
                try poll(for: "\(node.nodeName) enforcing tokens") { () throws -> Void? in
                    try node.client().request("GET", "/raw/k").status == 401 ? () : nil
                }
            }
            let bench = ["--target", secured.endpoints.joined(separator: ","), "--ops", "50", "--token-file", app]
            #expect(try Finished(Program.vikbench, bench).exit == .code(0))
            #expect(try run("transfer", as: app).exit == .code(5))
            let misuse = try Finished(Program.vikdb, ["get", "k", "-endpoints", "http://app:hunter2@127.0.0.1:1"])
            #expect(misuse.errors.contains("VIKDB_TOKEN") && !misuse.errors.contains("hunter2"))
            #expect(try run("top", as: app).errors.contains("may not read metrics"))
            #expect(try run("token", "delete", "missing").exit == .code(1))
            #expect(try run("backup", backup).exit == .code(0))
            for node in nodes { node.kill() }
            for node in nodes { try node.start() }
            for node in nodes { try node.waitUntilReady() }
            #expect(try run("put", "k", "v", as: nil).exit == .code(5))
            #expect(try run("put", "k", "v", as: app).exit == .code(0))

            let restored = files.path + "/restored"
            let restore = try Finished(
                Program.vikdb,
                ["restore", backup, "-wal-path", restored + "/wal", "-sstable-dir", restored + "/sstables"])
            #expect(restore.output.contains("revoke again"), "\(restore.errors)")
            let node = NodeProcess(nodeName: "restored", apiPort: Ports.take(), directory: restored, flags: [])
            try node.start()
            try node.waitUntilReady()
            #expect(try node.client().request("GET", "/raw/k").status == 401)
        }
    }
}
