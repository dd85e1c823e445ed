import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `scripts/run-tests.py`, with a stand-in for the test program.
    @Suite struct TestRunnerTests {
        private static let passed = "echo '✔ Test run with 2 tests in 1 suite passed after 0.001 seconds.'"
        private static let skipped = "echo '➜ Test a() skipped: \"needs root\"'; " + passed

        private func run(_ script: String, _ environment: [String] = []) throws -> Finished {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let program = directory.path + "/tests"
            TextFile.write(
                """
                #!/bin/sh
                if [ "$3" = --list-tests ]; then echo 'RaftTests.A/a() ProcessTests.ProcessTests/B/b()'; exit; fi
                \(script)
                """, to: program)
            #expect(chmod(program, 0o700) == 0)
            return try Finished("/usr/bin/env", environment + [Repository.root + "/scripts/run-tests.py", program])
        }

        @Test func theTestsOfAllProcessesAreCounted() throws {
            let run = try run(Self.passed)
            #expect(run.exit == .code(0) && run.output.contains("Test run with 4 tests"), "\(run.output)\(run.errors)")
        }

        @Test(arguments: [
            ("echo '✔ Test run with 0 tests in 0 suites passed after 0.001 seconds.'", "no summary"),
            (passed + "; exit 1", "exit status 1"), ("sleep 60", "took longer"),
        ])
        func aProcessThatFailsHangsOrRunsNoTestFailsTheRun(script: String, problem: String) throws {
            let run = try run(script, ["VIK_TEST_SECONDS=\(script == "sleep 60" ? 0.2 : 60)"])
            #expect(run.exit == .code(1) && run.output.contains(problem), "\(run.output)\(run.errors)")
        }

        @Test(.enabled(if: NetworkNamespaces.isWanted, "network namespaces need root"))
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
            #expect(run.exit == .code(status) && run.output.contains("needs root"), "\(run.output)\(run.errors)")
        }
    }
}
