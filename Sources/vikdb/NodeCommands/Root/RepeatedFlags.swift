import ArgumentParser
import VikClientCommands

/// The parser keeps the last value of a flag that is given twice. That lets an alias set defaults, but must not hide
/// that a command was meant for two things.
enum RepeatedFlags {
    static let repeatable: Set<String> = ["allow", "archive", "bootstrap-without", "lost"]
    /// These choose the keys, or the conditions for changing them.
    private static let selectors: Set<String> = ["prefix", "key", "start", "end", "file", "if-version"]

    /// - Throws: if a flag that selects keys has different values.
    static func warnings(in arguments: [String]) throws(Misuse) -> [String] {
        let given = CommandLineFlag.all(in: arguments)
        let repeated = Dictionary(grouping: given, by: \.name).filter { name, flags in
            let values = Set(flags.map(\.value))
            return values.count > 1 && !repeatable.contains(name)
        }
        guard !repeated.isEmpty, let command = AllCommands.command(for: arguments) else { return [] }
        let takesValue = CommandLineFlag.takesValue(in: command)
        let names = repeated.keys.filter { takesValue[$0] == true }.sorted()
        if let name = names.first(where: selectors.contains) {
            throw Misuse(
                sentence: "-\(name) is given with different values, but takes only one: run one command for each")
        }
        return names.map { "-\($0) is given more than once, and only the last value is used" }
    }
}

/// An argument that looks like a flag, found without the parser.
struct CommandLineFlag {
    let name: String
    /// The text after `=`, or else the next argument, which is no value if the flag is a switch.
    let value: String?

    /// For each flag that a command's help lists, whether it takes a value. The parser offers no other public list. Its
    /// layout may change, so this only serves to find and explain mistakes.
    static func takesValue(in command: any ParsableCommand.Type) -> [String: Bool] {
        var flags: [String: Bool] = [:]
        let lines = command.helpMessage(columns: 10_000).split(separator: "\n").drop { !$0.hasPrefix("USAGE:") }
        for line in lines where line.hasPrefix("  -") {
            let words = line.split(separator: " ")
            // A line begins like "-name, --name <value>": a comma follows each name but the last.
            let commas = words.prefix { $0.hasSuffix(",") }.count
            let names = words.prefix(commas + 1)
            let hasValue = words.dropFirst(names.count).first?.hasPrefix("<") == true
            for name in names {
                let bareName = name.drop { $0 == "-" }.prefix { $0 != "," }
                flags[String(bareName)] = hasValue
            }
        }
        return flags
    }

    /// The arguments before any `--` that begin with a dash.
    static func all(in arguments: [String]) -> [CommandLineFlag] {
        let own = Array(arguments.prefix { $0 != "--" })
        return own.indices.filter { own[$0].hasPrefix("-") }.map { position in
            let parts = own[position].drop { $0 == "-" }.split(
                separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let nextArgument = own.dropFirst(position + 1).first
            let value = parts.count == 2 ? String(parts[1]) : nextArgument
            return CommandLineFlag(name: String(parts[0]), value: value)
        }
    }
}
