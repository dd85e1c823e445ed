import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `scripts/test/run-tests.py`, with a stand-in for the test program.
    @Suite(.needs(.python3)) struct TestRunnerTests {
        private static let passed = "echo '✔ Test run with 2 tests in 1 suite passed after 0.001 seconds.'"
        private static let skipped = #"printf '➜ %s skipped: "needs root"\n' 'Suite A' 'Test a()'; "# + passed

        /// Stops the runner itself, which it cannot tell from a stall of the machine.
        private static let stall = "kill -STOP $PPID; sleep 0.5; kill -CONT $PPID; "
        private static let failsOnce = "[ -e $0.ran ] || { touch $0.ran; exit 1; }; " + passed

        private static func record(_ module: String, tag: String = ".other") -> String {
            let location = #""sourceLocation":{"_filePath":"/Tests/\#(module)/A.swift"}"#
            let id = #""id":"\#(module).A/a()/A.swift:1:1""#
            return #"{"payload":{"kind":"function",\#(id),"_tags":["\#(tag)"],\#(location)}}"#
        }

        private func run(
            _ script: String, _ environment: [String] = [], flags: [String] = [],
            tests: [String] = [record("RaftTests"), record("ProcessTests")]
        ) throws -> Finished {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let program = directory.path + "/tests"
            TextFile.write(
                """
                #!/bin/sh
                if [ "$4" = --list-tests ]; then echo '\(tests.joined(separator: "\n"))' >"$6"; exit; fi
                \(script)
                """, to: program)
            #expect(chmod(program, 0o700) == 0)
            let runner = Repository.root + "/scripts/test/run-tests.py"
            return try Finished("/usr/bin/env", environment + [runner, program] + flags)
        }

        @Test(arguments: [(".realTime", true), (".other", false)])
        func onlyARealTimeTestRunsAgainAfterAStall(tag: String, runsAgain: Bool) throws {
            let run = try run(Self.stall + Self.failsOnce, tests: [Self.record("ProcessTests", tag: tag)])
            #expect(run.exit == .code(runsAgain ? 0 : 1), "\(run.output)\(run.errors)")
            #expect(run.output.contains("Ran a second time after a stall: A/a") == runsAgain)
        }

        @Test func realTimeTestNeverRunsAThirdTime() throws {
            let run = try run(
                Self.stall + "echo attempt; exit 1", tests: [Self.record("ProcessTests", tag: ".realTime")])
            #expect(run.exit == .code(1))
            #expect(run.output.ranges(of: "attempt").count == 2, "\(run.output)\(run.errors)")
        }

        @Test(.tags(.realTime)) func realTimeTestThatFailsWithoutAStallFailsTheRun() throws {
            let run = try run(Self.failsOnce, tests: [Self.record("ProcessTests", tag: ".realTime")])
            #expect(run.exit == .code(1), "\(run.output)\(run.errors)")
        }

        @Test func theTestsOfAllProcessesAreCounted() throws {
            let run = try run(Self.passed)
            #expect(run.exit == .code(0) && run.output.hasSuffix(": 4 passed\n"), "\(run.output)\(run.errors)")
        }

        @Test(arguments: [
            ("echo '✔ Test run with 0 tests in 0 suites passed after 0.001 seconds.'", "no summary"),
            (passed + "; exit 1", "exit status 1"), ("sleep 60", "took longer"),
        ])
        func aProcessThatFailsHangsOrRunsNoTestFailsTheRun(script: String, problem: String) throws {
            let run = try run(script, ["VIK_TEST_SECONDS=\(script == "sleep 60" ? 0.2 : 60)"])
            #expect(run.exit == .code(1) && run.output.contains(problem), "\(run.output)\(run.errors)")
        }

        @Test(.needs(.ip, .virtualNetwork))
        func networkOfAKilledProcessIsRemoved() throws {
            let script = "ip netns add vk$$n0 && ip link add vk$$br type bridge && echo created vk$$; kill -KILL $$"
            let run = try run(script)
            let tags = run.output.matches(of: /created (vk\d+)/).map(\.1)
            #expect(tags.count == 2, "\(run.output)\(run.errors)")
            for tag in tags {
                #expect(access("/run/netns/\(tag)n0", F_OK) != 0)
                #expect(access("/sys/class/net/\(tag)br", F_OK) != 0)
            }
        }

        @Test(arguments: [("CI=true", Int32(1)), ("CI=", 0)])
        func aSkippedTestIsShownAndFailsOnlyCI(setting: String, status: Int32) throws {
            let run = try run(Self.skipped, [setting])
            #expect(run.exit == .code(status), "\(run.output)\(run.errors)")
            #expect(run.output.contains("Skipped tests:\n     2  needs root\n"))
            #expect(run.output.contains(/After \d+ s: 2 (passed|ran), 2 skipped/))
        }

        @Test(arguments: [("CI=true", Int32(1)), ("CI=", 0)])
        func pythonTestsThatCannotStartCountAsSkipped(setting: String, status: Int32) throws {
            let run = try run(Self.passed, [setting], flags: ["--skip-python", "needs venv"])
            #expect(run.exit == .code(status), "\(run.output)\(run.errors)")
            #expect(run.output.contains(/[1-9]\d+  needs venv\n/))
        }
    }
}
