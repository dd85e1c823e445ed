import Glibc
import Testing
import VikClient
import VikTestSupport

extension ProcessTests {
    /// `vikdb watch -state`.
    @Suite(.ownThreads) struct WatchStateTests {
        private let node: SingleNode
        private let db: VikClient
        private let directory = TemporaryDirectory()

        init() throws {
            node = try SingleNode()
            db = VikClient(["127.0.0.1:\(node.process.apiPort)"])
        }

        private func arguments(_ flags: [String]) -> [String] {
            ["watch", "-state", "app/", "-endpoints", "127.0.0.1:\(node.process.apiPort)"] + flags
        }

        /// - Parameter script: runs in the test's directory.
        private func watch(_ flags: [String] = [], running script: String) throws -> ChildProcess {
            let command = ["--", "/bin/sh", "-c", "cd \(directory.path); " + script]
            return try ChildProcess(Program.vikdb, arguments(flags + command), logs: directory.path + "/watch")
        }

        private func lines(of watcher: ChildProcess, atLeast count: Int) throws -> [String] {
            try poll(for: "\(count) lines; \(watcher.errors)") {
                let lines = watcher.output.split(separator: "\n").map(String.init)
                return lines.count >= count ? lines : nil
            }
        }

        @Test func emptyStateIsDeliveredAtTheStartAndAfterTheLastDelete() async throws {
            let watcher = try watch(running: "cat")
            #expect(try lines(of: watcher, atLeast: 1) == ["{}"])
            try await db.put("app/a", "1")
            _ = try lines(of: watcher, atLeast: 2)
            try await db.delete("app/a")
            #expect(try lines(of: watcher, atLeast: 3) == ["{}", #"{"app/a":"1"}"#, "{}"])
        }

        @Test func transactionIsDeliveredWholeAndOnce() async throws {
            let watcher = try watch(running: "cat")
            _ = try lines(of: watcher, atLeast: 1)
            _ = try await db.transaction { for number in 10..<60 { $0.put("app/\(number)", "on") } }
            let whole = "{" + (10..<60).map { #""app/\#($0)":"on""# }.joined(separator: ",") + "}"
            #expect(try lines(of: watcher, atLeast: 2) == ["{}", whole])
        }

        @Test func unchangedStateStartsNothing() async throws {
            try await db.put("app/a", "1")
            let watcher = try watch(running: "cat")
            _ = try lines(of: watcher, atLeast: 1)
            try await db.put("app/a", "1")
            try await Task.sleep(for: .milliseconds(500))
            try await db.put("app/a", "2")
            #expect(try lines(of: watcher, atLeast: 2) == [#"{"app/a":"1"}"#, #"{"app/a":"2"}"#])
        }

        @Test(.tags(.realTime)) func slowCommandGetsOnlyTheNewestState() async throws {
            let watcher = try watch(running: "cat; until [ -e go ]; do sleep 0.05; done")
            _ = try lines(of: watcher, atLeast: 1)
            for number in 1...20 { try await db.put("app/a", "\(number)") }
            try await Task.sleep(for: .milliseconds(500))
            TextFile.write("", to: directory.path + "/go")
            #expect(try lines(of: watcher, atLeast: 2) == ["{}", #"{"app/a":"20"}"#])
        }

        @Test func failedCommandIsRetriedWithoutAChange() throws {
            let script = "cd \(directory.path); cat; [ -e tried ] || { touch tried; exit 3; }"
            let run = try Finished(Program.vikdb, arguments(["-limit", "1", "--", "/bin/sh", "-c", script]))
            #expect(run.exit == .code(0))
            #expect(run.output == "{}\n{}\n")
            #expect(run.errors.contains("exited with status 3"))
        }

        @Test func hungCommandIsReportedThenKilledWithItsDescendantsAndRetried() throws {
            let script = "[ -e pid ] && exec cat; trap '' TERM; sleep 600 & echo $! >new; mv new pid; wait"
            let watcher = try watch(["-command-timeout", "1s"], running: script)
            #expect(try lines(of: watcher, atLeast: 1).first == "{}")
            #expect(watcher.errors.contains("is still running after 500ms, and newer states wait for it\n"))
            #expect(watcher.errors.contains("/bin/sh was killed after 1s at entry"))
            let descendant = TextFile.read(directory.path + "/pid").filter(\.isNumber)
            try poll(for: "the end of process \(descendant)") {
                TextFile.read("/proc/\(descendant)/cmdline").isEmpty ? () : nil
            }
        }

        @Test func timeLimitWithoutACommandIsRejected() throws {
            let run = try Finished(Program.vikdb, arguments(["-command-timeout", "1s"]))
            #expect(run.exit == .code(64))
            #expect(run.errors.contains("-command-timeout needs a command"))
        }

        @Test func commandThatWasMissingGetsTheNewestState() async throws {
            let script = directory.path + "/reload"
            try #require(symlink("/bin/cat", script) == 0)
            let watcher = try ChildProcess(Program.vikdb, arguments(["--", script]), logs: directory.path + "/watch")
            _ = try lines(of: watcher, atLeast: 1)
            try #require(unlink(script) == 0)
            for (attempt, value) in ["outdated", "newest"].enumerated() {
                try await db.put("app/a", value)
                try poll(for: "a failed start") {
                    watcher.errors.ranges(of: "retrying").count > attempt ? () : nil
                }
            }
            try #require(symlink("/bin/cat", script) == 0)
            #expect(try lines(of: watcher, atLeast: 2) == ["{}", #"{"app/a":"newest"}"#])
        }

        /// The two keys are the same letter, composed and decomposed.
        @Test func textIsKeptByteForByte() async throws {
            try await db.put("app/\u{e9}", "\"a\"\n\\")
            try await db.put("app/e\u{301}", "\u{feff}")
            let run = try Finished(Program.vikdb, arguments(["-limit", "1"]))
            let expected = "{\"app/e\u{301}\":\"\u{feff}\",\"app/\u{e9}\":" + #""\"a\"\n\\"}"# + "\n"
            #expect(Array(run.output.utf8) == Array(expected.utf8))
        }

        @Test func binaryDataNeedsTheFlagThatTheErrorNames() async throws {
            try await db.put("app/logo", [0xff] as [UInt8])
            let rejected = try Finished(Program.vikdb, arguments(["-limit", "1"]))
            #expect(rejected.exit == .code(5))
            #expect(rejected.errors.contains("the value of app/logo is not UTF-8: use -output base64"))
            let encoded = try Finished(Program.vikdb, arguments(["-limit", "1", "-output", "base64"]))
            #expect(encoded.output == #"{"app/logo":"/w=="}"# + "\n")
        }

        @Test func replacedClusterYieldsItsOwnState() async throws {
            try await db.put("app/old", "1")
            let watcher = try watch(running: "cat")
            _ = try lines(of: watcher, atLeast: 1)
            node.process.kill()
            _ = try Finished("/bin/rm", ["-r", node.process.directory])
            try node.process.start()
            #expect(try lines(of: watcher, atLeast: 2) == [#"{"app/old":"1"}"#, "{}"])
        }
    }
}
