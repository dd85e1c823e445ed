import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct HelpTests {
        /// A heading of a help text, with its flags.
        private struct Section {
            let title: String
            /// Without dashes, in the order of the help.
            var flags: [String] = []
            var descriptions: [String: String] = [:]
        }

        /// What vikdb prints on a terminal so wide that no description is wrapped.
        private static func help(_ arguments: [String]) throws -> String {
            let run = try Finished("/usr/bin/env", ["COLUMNS=10000", Program.vikdb] + arguments)
            try #require(run.exit == .code(0), "\(run.errors)")
            return run.output
        }

        private static func sections(of command: String) throws -> [Section] {
            var sections: [Section] = []
            for paragraph in try help([command, "-help"]).split(separator: "\n\n") {
                let entries = paragraph.split(separator: "\n  -")
                guard entries.count > 1, entries[0].hasSuffix(":") else { continue }
                var section = Section(title: String(entries[0].dropLast()))
                for entry in entries.dropFirst() {
                    let flag = String(entry.prefix { $0 != "," })
                    section.flags.append(flag)
                    section.descriptions[flag] = String(entry)
                }
                sections.append(section)
            }
            return sections
        }

        @Test func nodeHelpBeginsWithTheTwelveMainFlags() throws {
            let main: [String] = [
                "addr", "advertise-addr", "node-id", "cluster", "join", "replication-port", "data-dir", "config",
                "cluster-secret-file", "root-token-file", "tls-cert-file", "tls-key-file",
            ]
            let sections = try Self.sections(of: "run")
            #expect(sections.first?.flags == main)
        }

        @Test func everyNodeFlagIsInAGroup() throws {
            let titles: [String] = [
                "MAIN FLAGS", "SECURITY", "REPLICATION", "TIMING", "HTTP API", "LIMITS", "HISTORY", "STORAGE",
                "LOGGING", "OPTIONS",
            ]
            let ungrouped: [String] = ["version", "help"]
            let sections = try Self.sections(of: "run")
            #expect(sections.map(\.title) == titles)
            #expect(sections.last?.flags == ungrouped)
        }

        @Test(arguments: ["run -help", "run --help", "run -h", "help run"])
        func nodeHelpEndsWithAPointerToTheReference(arguments: String) throws {
            let help = try Self.help(arguments.split(separator: " ").map(String.init))
            let lastLine = try #require(help.split(separator: "\n").last)
            #expect(lastLine.contains("docs/flags.md"))
        }

        /// The error for an invalid value names the range that the flag really accepts.
        @Test func nodeFlagsStateTheRangesThatTheyAccept() throws {
            var checked = 0
            for section in try Self.sections(of: "run") {
                for (flag, description) in section.descriptions {
                    guard let range = description.firstMatch(of: /From (\w+ to \w+)\./)?.1 else { continue }
                    let run = try Finished(Program.vikdb, ["-version", "-\(flag)", "invalid"])
                    #expect(run.errors.contains("from \(range)"), "\(run.errors)")
                    #expect(description.contains("(default: "), "\(description)")
                    checked += 1
                }
            }
            #expect(checked >= 28)
        }

        @Test(arguments: ["get", "txn", "lock", "undo", "status", "add", "token", "backup", "import"])
        func clientCommandsListTheirConnectionFlagsLast(command: String) throws {
            let titles: [String] = ["OPTIONS", "CONNECTION FLAGS"]
            let flags: [String] = [
                "endpoints", "tls-ca-file", "tls-cert-file", "tls-key-file", "token-file", "timeout",
            ]
            let sections = try Self.sections(of: command)
            #expect(sections.map(\.title) == titles)
            #expect(sections.last?.flags == flags)
        }

        @Test func transactionHelpOffersOnlyTheFormatsThatItPrints() throws {
            let options = try #require(try Self.sections(of: "txn").first)
            let output = try #require(options.descriptions["output"])
            #expect(output.contains("(values: text, json, base64, hex; default: text)"))
        }

        @Test func lockDoesNotAdviseAFlagThatItLacks() throws {
            let command = #"exec "$0" lock name -value "$(printf '\377')" -- true"#
            let run = try Finished("/bin/sh", ["-c", command, Program.vikdb])
            #expect(run.exit == .code(64))
            #expect(run.errors.contains("-value takes only text"), "\(run.errors)")
            #expect(!run.errors.contains("-file"))
        }

        /// Runs a command with each way of asking for JSON, and returns both outputs.
        private static func jsonOutputs(of arguments: [String]) throws -> [String] {
            let spellings: [[String]] = [["-json"], ["-output", "json"]]
            return try spellings.map { spelling in
                let run = try Finished(Program.vikdb, arguments + spelling)
                #expect(run.exit == .code(0), "\(run.errors)")
                #expect(run.output.hasPrefix("{"), "\(arguments) \(spelling): \(run.output)")
                return run.output
            }
        }

        @Test func bothSpellingsOfTheJSONFlagPrintTheSame() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let endpoints: [String] = ["-endpoints", "\(node.process.host):\(node.process.apiPort)"]
            let created = try Finished(Program.vikdb, ["token", "create", "app", "-allow", "read-all"] + endpoints)
            try #require(created.exit == .code(0), "\(created.errors)")

            let commands: [[String]] = [["version"], ["status"] + endpoints, ["token", "list"] + endpoints]
            for command in commands {
                let outputs = try Self.jsonOutputs(of: command)
                #expect(outputs[0] == outputs[1])
            }
        }

        @Test(arguments: ["version", "status", "members", "token", "check"])
        func commandsWithJSONAlsoTakeOutput(command: String) throws {
            let options = try #require(try Self.sections(of: command).first)
            #expect(options.flags.contains("json"))
            #expect(options.descriptions["output"]?.contains("<text|json>") == true)
        }
    }
}
