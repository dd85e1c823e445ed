import ArgumentParser
import VikClientCommands
import VikCommandLine
import VikPlatform

/// The root command. Without a subcommand, the program runs a node.
package struct AllCommands: ParsableCommand {
    package static let configuration = CommandConfiguration(
        commandName: "vikdb",
        abstract: "VikDB, a replicated key-value store.",
        usage: """
            vikdb <node flags>
            vikdb <command> …
            """,
        discussion: """
            Without a command, vikdb runs a node; see vikdb run -help for its flags.

              vikdb                                          # standalone, on port 8080
              vikdb -node-id node1 -cluster host1:8081,host2:8081,host3:8081
              vikdb put greeting hello && vikdb get greeting

            The key, history and cluster commands contact the nodes in -endpoints or the environment variable \
            VIKDB_ENDPOINTS (default: http://localhost:8080), and find the leader automatically. Their exit \
            statuses are:

              0   success
              1   the key does not exist
              2   a condition failed
              3   a write may or may not have taken effect
              4   no node can serve the request
              5   the request was rejected
              64  invalid arguments
              74  I/O error on a file, standard input or standard output

            vikdb backup and the commands that work on files have their own exit statuses; see their help. If a key or \
            value starts with a dash, put -- before it.
            """,
        subcommands: [Flags.self, ProbeCommand.self],
        groupedSubcommands: [
            ClientCommands.keys,
            ClientCommands.history,
            ClientCommands.cluster,
            CommandGroup(
                name: "Backups",
                subcommands: [
                    BackupCommand.self, RestoreCommand.self, RecoverCommand.self, ExportCommand.self,
                    ClientCommands.importing,
                ]),
            CommandGroup(
                name: "Files",
                subcommands: [CheckCommand.self, DumpCommand.self] + ClientCommands.credentials
                    + [VersionCommand.self]),
        ],
        defaultSubcommand: Flags.self,
        // No short name: the library would find the "h" in any misspelled flag and print the help.
        helpNames: [.customLong("help", withSingleDash: true), .customLong("help")])

    package init() {}

    /// Whether the program should run a node, judging by the first argument.
    static func areForNode(_ arguments: [String]) -> Bool {
        guard let first = arguments.first else { return true }
        return first.hasPrefix("-") || first == Flags.configuration.commandName
    }

    /// Nil if the arguments name no command.
    static func command(for arguments: [String]) -> (any ParsableCommand.Type)? {
        let name = areForNode(arguments) ? Flags.configuration.commandName : arguments[0]
        let command = configuration.subcommands.first { $0.configuration.commandName == name }
        let nested = command?.configuration.subcommands.first {
            $0.configuration.commandName == arguments.dropFirst().first
        }
        return nested ?? command
    }

    /// The words that select the command, such as `setup create`.
    private static func name(ofCommandIn arguments: [String]) -> String {
        guard !areForNode(arguments) else { return "run" }
        guard let name = command(for: arguments)?.configuration.commandName, name != arguments[0] else {
            return arguments[0]
        }
        return arguments[0] + " " + name
    }

    private static let names = configuration.subcommands.compactMap { $0.configuration.commandName } + ["help"]

    /// Runs one of the parser's own commands, which prints help, and ends the process.
    static func runLibrary(_ command: some ParsableCommand) -> Never {
        var command = command
        do {
            try command.run()
            exit()
        } catch {
            end(after: error)
        }
    }

    /// The parser reports a request for help or for a completion script as an error with a successful exit status.
    private static func end(after error: any Error) -> Never {
        guard exitCode(for: error).isSuccess else { exit(withError: error) }
        print(HelpLayout.arranged(fullMessage(for: error)))
        exit()
    }

    /// Parses the program's arguments.
    ///
    /// - Parameter settings: the origin of arguments that are not from the command line; nil if there are none.
    /// - Throws: ``Misuse`` with a sentence that says what is wrong with them.
    package static func read(_ arguments: [String], _ settings: SettingSources?) throws(Misuse) -> any ParsableCommand {
        if !areForNode(arguments), !names.contains(arguments[0]) {
            let advice = Suggestion.text("", arguments[0], among: names)
            let name: String = UsageMessage.looksLikeName(arguments[0]) ? "\"\(arguments[0])\"" : "with that name"
            throw Misuse(sentence: "there is no command \(name)\(advice) (vikdb -help lists them)")
        }
        try requireSeparatorBeforeProgram(in: arguments)
        try requireHelpAlone(in: arguments)
        do {
            let words: [String] = expandingShortHelp(in: arguments)
            let named = configuration.subcommands.first { $0.configuration.commandName == words.first }
            guard let named, !words.contains(where: isParserFlag) else { return try parseAsRoot(words) }
            return try parse(words, only: named)
        } catch {
            if exitCode(for: error).isSuccess { end(after: error) }
            try settings?.requireKnownFlags()
            let name = name(ofCommandIn: arguments)
            // The parser may report a missing argument when the real cause is a misspelled flag.
            let message =
                misspelledFlag(in: arguments)
                ?? UsageMessage.redacted(
                    message(for: error), arguments: settings?.commandLine ?? arguments,
                    takesValues: ["put", "register"].contains(name))
            let origin = settings?.origin(of: message).map { "\($0): " } ?? ""
            // The reason may quote an entry of a list, which may be a URL with a password.
            let text = message.replacing(/:[^\s']*@/, with: ":…@").replacing(#/\n +- /#, with: " ")
            throw Misuse(sentence: "\(origin)\(text) (vikdb \(name) -help lists the flags)")
        }
    }

    private static func parse<Command: ParsableCommand>(_ words: [String], only: Command.Type) throws
        -> any ParsableCommand
    {
        try OneCommand<Command>.parseAsRoot(words)
    }

    /// Without `--`, the program's own `-h` would print the help and succeed, although nothing has run.
    private static func requireSeparatorBeforeProgram(in arguments: [String]) throws(Misuse) {
        let wordCount: Int = arguments.dropFirst().prefix { $0 != "--" }.count
        guard wordCount > 1, ClientCommands.runsProgram(arguments), let command = command(for: arguments) else {
            return
        }
        let (flags, operands) = split(arguments.dropFirst(), of: command)
        let hasKeyFlag: Bool = flags.contains { $0.name == "key" }
        guard let program = operands.dropFirst(hasKeyFlag ? 0 : 1).first else { return }
        let example = "vikdb \(arguments[0]) … -- \(UsageMessage.looksLikeName(program) ? program : "COMMAND") …"
        let advice = "expected one key or prefix, and any command after --, as in \(example)"
        throw Misuse(sentence: misspelledFlag(in: Array(arguments.prefix { $0 != program })) ?? advice)
    }

    /// Tells flags, with any separate value, from operands, in the words before `--`.
    private static func split(_ arguments: ArraySlice<String>, of command: any ParsableCommand.Type)
        -> (flags: [(name: String, value: String?)], operands: [String])
    {
        let takesValue = CommandLineFlag.takesValue(in: command)
        var words = arguments.prefix { $0 != "--" }
        var flags: [(name: String, value: String?)] = []
        var operands: [String] = []
        while let word = words.popFirst() {
            let flag = String(word.drop { $0 == "-" })
            if flag == word {
                operands.append(word)
            } else {
                flags.append((String(flag.prefix { $0 != "=" }), takesValue[flag] == true ? words.popFirst() : nil))
            }
        }
        return (flags, operands)
    }

    /// A value such as `-h` would print the help and succeed, although nothing was written.
    private static func requireHelpAlone(in arguments: [String]) throws(Misuse) {
        guard !areForNode(arguments), let flag = arguments.prefix(while: { $0 != "--" }).first(where: isParserFlag),
            let command = command(for: arguments)
        else { return }
        let name: String = name(ofCommandIn: arguments)
        let (flags, operands) = split(arguments.dropFirst(name.split(separator: " ").count), of: command)
        // The first word of some commands is an action, as in vikdb lease grant -h.
        let hasAction: Bool = ClientCommands.actions(ofCommand: name).contains(operands.first ?? "")
        guard operands.count > (hasAction ? 1 : 0) || flags.contains(where: { $0.value == flag }) else { return }
        throw Misuse(
            sentence:
                "nothing was done, because \(flag.prefix { $0 != "=" }) asks for help: run vikdb \(name) -help for "
                + "that, or put -- before a key or value that begins with a dash")
    }

    /// Replaces `-h`, which the parser does not know, with `-help`. Arguments after `--` are not flags.
    private static func expandingShortHelp(in arguments: [String]) -> [String] {
        let own = arguments.prefix { $0 != "--" }
        let expanded: [String] = own.map { $0 == "-h" ? "-help" : $0 }
        return expanded + arguments.dropFirst(own.count)
    }

    /// An error message for the first argument that looks like a misspelled flag; nil if there is none.
    private static func misspelledFlag(in arguments: [String]) -> String? {
        guard let command = command(for: arguments) else { return nil }
        let flags = CommandLineFlag.takesValue(in: command).keys
        for argument in arguments.prefix(while: { $0 != "--" }) where argument.hasPrefix("-") {
            let word = String(argument.drop { $0 == "-" }.prefix { $0 != "=" })
            if word.isEmpty || flags.contains(word) || parserFlags.contains(word) { continue }
            guard let flag = Suggestion.closest(to: word, among: flags) else { continue }
            return "there is no flag -\(word); did you mean -\(flag)?"
        }
        return nil
    }

    private static func isParserFlag(_ word: String) -> Bool {
        word.hasPrefix("-") && parserFlags.contains(String(word.drop { $0 == "-" }.prefix { $0 != "=" }))
    }

    /// Flags that the parser adds to every command without listing them.
    static let parserFlags = ["h", "help", "generate-completion-script", "experimental-dump-help"]
}

/// The root with only the command that was named. With its default command, the parser would also examine all flags of
/// the node, which takes a tenth of a get's time.
private struct OneCommand<Command: ParsableCommand>: ParsableCommand {
    static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: AllCommands.configuration.commandName, subcommands: [Command.self],
            helpNames: AllCommands.configuration.helpNames)
    }
}

/// Adjusts the parser's help texts where the parser has no setting for it.
enum HelpLayout {
    private static let nodeFlagsPointer: String = "See docs/flags.md for the reference of these flags."

    /// Any text other than a command's help, such as a completion script, is returned unchanged.
    static func arranged(_ text: String) -> String {
        guard text.hasPrefix("OVERVIEW: ") else { return text }
        // A blank line separates the sections, and no list of flags contains one.
        var sections = text.split(separator: "\n\n", omittingEmptySubsequences: false).map(String.init)
        if sections[sections.count - 1].hasSuffix("\n") { sections[sections.count - 1].removeLast() }

        // The parser puts every titled group before a command's own flags, which matter more to the reader.
        let connectionHeading = ClusterFlags.title.uppercased() + ":\n"
        if let position = sections.firstIndex(where: { $0.hasPrefix(connectionHeading) }) {
            let connection = sections.remove(at: position)
            sections.append(connection)
        }
        let isForNode = sections.contains { $0.hasPrefix("USAGE: vikdb run ") }
        if isForNode { sections.append(nodeFlagsPointer) }
        return sections.joined(separator: "\n\n")
    }
}
