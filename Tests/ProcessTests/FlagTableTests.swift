import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The flag table of docs/operations.md is generated from `vikdb run -help`. After changing a flag, run this suite
    /// with `VIK_UPDATE_DOCS=1` to rewrite the table.
    @Suite struct FlagTableTests {
        private static let startMarker = "<!-- Generated: run FlagTableTests with VIK_UPDATE_DOCS=1. -->\n\n"
        private static let endMarker = "\n\n<!-- End of generated table. -->"

        @Test func theManualHasEveryFlagWithItsDefault() throws {
            // Wide enough that no description wraps.
            let help = try Finished("/usr/bin/env", ["COLUMNS=10000", Program.vikdb, "run", "-help"])
            let generated = Self.table(from: help.output)
            try #require(generated.count > 30, "cannot parse the help: \(help.output)\(help.errors)")

            let path = Repository.root + "/docs/operations.md"
            var manual = TextFile.read(path)
            let opening = manual.firstRange(of: Self.startMarker)
            let closing = manual.firstRange(of: Self.endMarker)
            let start = try #require(opening).upperBound
            let end = try #require(closing).lowerBound
            if let update = getenv("VIK_UPDATE_DOCS"), String(cString: update) == "1" {
                let text: String = generated.joined(separator: "\n")
                manual.replaceSubrange(start..<end, with: text)
                TextFile.write(manual, to: path)
            } else {
                let documented: [String] = manual[start..<end].split(separator: "\n").map { String($0) }
                #expect(documented == generated, "the flag table is out of date: run this test with VIK_UPDATE_DOCS=1")
            }
        }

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

        /// The lines of a Markdown table with each flag, its default, and the first sentence of its description.
        private static func table(from help: String) -> [String] {
            // A description is on its flag's line, or on the next if the flag is long.
            let entry = /(?m)^ +-([a-z-]+), --[a-z-]+(?: <[^>]+>)?\s+(.+)$/
            var lines = ["| flag | default | meaning |", "|---|---|---|"]
            for match in help.matches(of: entry) {
                let (_, name, description) = match.output
                if name == "help" || name == "h" { continue }
                var value = ""
                if let found = description.firstMatch(of: /\(default: (.*)\)$/) { value = "`\(found.output.1)` " }
                let end = description.firstMatch(of: /\.(?:\s|$)/)?.range.lowerBound ?? description.endIndex
                let sentence = String(description[..<end])
                let meaning: String = sentence.replacing(/\s(-[a-z-]+)/) { " `\($0.output.1)`" }
                lines.append("| `-\(name)` | \(value)| \(meaning) |")
            }
            return lines
        }
    }
}
