import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct FlagEnvironmentTests {
        @Test func everySwitchCanBeSetInTheEnvironment() throws {
            let help = try Finished("/usr/bin/env", ["COLUMNS=10000", Program.vikdb, "run", "-help"]).output
            let switches = help.matches(of: /(?m)^ +-([a-z-]+), --[a-z-]+(?:$| +[A-Z])/).map(\.1).filter {
                $0 != "help"
            }
            try #require(switches.count >= 4, "cannot parse the help: \(help)")
            let variables = switches.map { "VIKDB_FLAG_\($0.uppercased().replacing("-", with: "_"))=true" }
            let run = try Finished("/usr/bin/env", variables + [Program.vikdb])
            #expect(run.exit == .code(0) && run.output.hasPrefix("vikdb "), "\(run.errors)")
        }
    }
}
