import Testing
import VikTestSupport

extension ProcessTests {
    /// The scripts that prepare a machine for `make test`.
    @Suite struct TestSetupTests {
        private let shell = CommandShell()
        private let scripts = Repository.root.shellQuoted + "/scripts"

        /// Runs the check with stand-ins for some programs, and with no package manager in its path.
        private func checkPrerequisites(swift version: String, programs: String) throws -> Finished {
            try shell.run(
                """
                printf '#!/bin/sh\\necho Swift version \(version)\\n' >swift
                printf '#!/bin/sh\\nexit 1\\n' >python3
                for program in \(programs); do echo '#!/bin/sh' >$program; done
                chmod +x *
                CI= SWIFT=swift PATH=$PWD /bin/bash \(scripts)/prerequisites.sh test
                """)
        }

        @Test(arguments: ["5.10.1", "6.2.4"]) func oldSwiftIsRejectedInOneLine(version: String) throws {
            let run = try checkPrerequisites(swift: version, programs: "clang curl git")
            #expect(run.exit == .code(1))
            #expect(run.errors.wholeMatch(of: /This is Swift .*needs Swift 6.3 or later.*\n/) != nil, "\(run.errors)")
        }

        @Test(arguments: ["6.3", "6.10-dev", "7.0"])
        func missingOptionalPackagesDoNotStopTheTests(version: String) throws {
            let run = try checkPrerequisites(swift: version, programs: "clang curl git")
            #expect(run.exit == .code(0))
            #expect(run.errors.contains(/skipped.*python3-venv/), "\(run.errors)")
        }

        @Test func usersSettingsDoNotReachTheTests() throws {
            let run = try shell.run(
                """
                export VIKDB_TOKEN=users-own http_proxy=users-own ALL_PROXY=users-own GIT_DIR=users-own TZ=users-own
                export VIK_SEED=7
                source \(scripts)/test/test-environment.sh
                env | grep -e =users-own -e ^VIK_SEED=
                """)
            #expect(run.output == "VIK_SEED=7\n")
        }

        @Test func temporaryDirectoryWithASpaceIsReportedAndNotUsed() throws {
            let run = try shell.run(
                "mkdir 'a b'; TMPDIR='a b'; source \(scripts)/test/test-environment.sh && echo $TMPDIR")
            #expect(run.errors.contains("cannot use a b"))
            #expect(!run.output.contains("a b"))
        }
    }
}
