import ArgumentParser
import Glibc
import NIOCore
import VikClientCommands
import VikCommandLine
import VikPlatform

/// Collects a node's flags from three sources. The command line overrides the environment (`VIKDB_FLAG_…`), which
/// overrides the `-config` file.
///
/// Each setting is prepended to the command line as an argument, and the parser uses the last occurrence of a flag. All
/// three sources therefore share the same rules and errors.
package struct SettingSources {
    private struct Setting {
        let name: String
        let value: String
        /// The line or environment variable that sets it.
        let origin: String
        let source: SettingSource
        /// A warning to log about it.
        let note: String?

        /// - Parameter text: the value as it was typed.
        /// - Throws: ``Misuse`` with the origin.
        init(_ name: String, _ text: Substring, from origin: String, _ source: SettingSource) throws(Misuse) {
            self.name = name
            self.origin = origin
            self.source = source
            let meaning = try SettingSources.placing(origin) { () throws(Misuse) in try SettingsText.value(text) }
            let typed = String(text.trimmed)
            // Earlier versions treated quotes and comments as part of the value, and may have stored data there.
            let existsAsTyped = typed != meaning && access(typed, F_OK) == 0
            if existsAsTyped {
                value = typed
                note =
                    "\(origin): \(typed) exists and stays in use, although \(meaning) is meant: "
                    + "stop the node and rename it"
            } else {
                value = meaning
                note = nil
            }
        }
    }

    static let configFlag = "config"
    /// The flags of a node that take no value.
    private static let switches: Set<String> = ["version", "require-secure-peers", "audit-writes", "forward-writes"]
    private static let prefix = "VIKDB_FLAG_"
    private static let maxFileBytes = 1 << 20

    private let settings: [Setting]
    let commandLine: [String]
    /// All arguments, in order of increasing precedence.
    let arguments: [String]
    /// Warnings to log about the settings.
    let notes: [String]

    /// - Throws: ``Misuse`` if a file cannot be read, or contains anything other than flags and their values.
    init(commandLine: [String]) throws(Misuse) {
        self.commandLine = commandLine
        let environment = try Self.environment()
        var settings: [Setting] = []
        var notes: [String] = []
        let given = CommandLineFlag.all(in: commandLine)
        let fileFromFlag = given.last { $0.name == Self.configFlag }?.value
        let fileFromEnvironment = environment.first { $0.name == Self.configFlag }?.value
        if let file = fileFromFlag ?? fileFromEnvironment {
            settings = try Self.read(file)
            if settings.isEmpty { notes.append("-config \(file) sets no flag") }
            notes += Self.repetitions(in: settings)
        }
        settings += environment
        let directories = try Self.directoryChoice(settings, commandLine: given)
        settings.removeAll { directories.overridden.contains($0.name) }
        self.settings = settings
        let unusedVariables = try Self.variablesWithoutPrefix(besides: settings.map(\.name) + given.map(\.name))
        self.notes = notes + settings.compactMap(\.note) + directories.warnings + unusedVariables
        // The settings go after the command's name, if it is given, and before the flags that override them.
        let nameCount = commandLine.first == Flags.configuration.commandName ? 1 : 0
        var arguments = commandLine
        arguments.insert(contentsOf: try Self.arguments(for: settings), at: nameCount)
        self.arguments = arguments
    }

    private static func directoryChoice(_ settings: [Setting], commandLine: [CommandLineFlag]) throws(Misuse)
        -> DirectoryChoice
    {
        var all: [DirectoryChoice.Setting] = []
        for setting in settings {
            all.append(.init(name: setting.name, value: setting.value, origin: setting.origin, source: setting.source))
        }
        for flag in commandLine {
            all.append(
                .init(name: flag.name, value: flag.value ?? "", origin: "the command line", source: .commandLine))
        }
        return try DirectoryChoice(all)
    }

    /// The command-line arguments that have the same effect as the settings.
    private static func arguments(for settings: [Setting]) throws(Misuse) -> [String] {
        var arguments: [String] = []
        for setting in settings {
            // The parser rejects other unknown names, but would act on these.
            guard !AllCommands.parserFlags.contains(setting.name) else { throw Self.unknown(setting, among: []) }
            let takesValue = !Self.switches.contains(setting.name)
            switch (takesValue, setting.value.lowercased()) {
            case (true, _): arguments.append("--\(setting.name)=\(setting.value)")
            case (false, "true"): arguments.append("--\(setting.name)")
            // The parser has no way to turn a switch off again.
            case (false, "false"): arguments.removeAll { $0 == "--\(setting.name)" }
            case (false, _): throw Misuse(sentence: "\(setting.origin): expected \(setting.name) to be true or false")
            }
        }
        return arguments
    }

    /// Explains why the parser has rejected the arguments, if a setting is no flag.
    func requireKnownFlags() throws(Misuse) {
        let flags = Array(CommandLineFlag.takesValue(in: Flags.self).keys)
        if let setting = settings.first(where: { !flags.contains($0.name) }) {
            throw Self.unknown(setting, among: flags)
        }
    }

    private static func unknown(_ setting: Setting, among flags: [String]) -> Misuse {
        let advice = Suggestion.text("-", setting.name, among: flags)
        // The file may be one of the node's secrets.
        let name: String = UsageMessage.looksLikeName(setting.name) ? "-\(setting.name)" : "with that name"
        return Misuse(sentence: "\(setting.origin): there is no flag \(name)\(advice)")
    }

    /// Where the flag named in an error message was set, or nil if on the command line.
    func origin(of message: String) -> String? {
        settings.last { setting in
            ["-\(setting.name) ", "-\(setting.name)=", "-\(setting.name)'"].contains { message.contains($0) }
        }?.origin
    }

    // MARK: Sources

    /// Warnings about the lines of a file that a later line overrides.
    private static func repetitions(in file: [Setting]) -> [String] {
        file.indices.compactMap { position in
            let setting = file[position]
            guard !RepeatedFlags.repeatable.contains(setting.name),
                let later = file[(position + 1)...].first(where: { $0.name == setting.name }),
                later.value != setting.value
            else { return nil }
            return "\(setting.origin): \(setting.name) has no effect, because \(later.origin) sets it again"
        }
    }

    /// Warnings about variables such as `VIKDB_DATA_DIR`, which lack `FLAG_` and so have no effect. Only the likeliest
    /// names are checked. `VIKDB_TLS_…` is not among them, because client commands do read those.
    ///
    /// - Parameter flags: the names of the flags that are set.
    /// - Throws: if such a variable is all that sets its flag. The node would start alone, or on an empty store.
    private static func variablesWithoutPrefix(besides flags: [String]) throws(Misuse) -> [String] {
        let names: [String] = [
            "DATA_DIR", "WAL_PATH", "SSTABLE_DIR", "NODE_ID", "CLUSTER", "JOIN", "CLUSTER_SECRET_FILE", "CONFIG",
        ]
        var warnings: [String] = []
        for name in names where ConnectionSettings.variable("VIKDB_" + name) != nil && getenv(prefix + name) == nil {
            let sentence: String = "VIKDB_\(name) has no effect: a node reads \(prefix)\(name)"
            let isHelp: Bool = flags.contains { AllCommands.parserFlags.contains($0) || $0 == "version" }
            guard isHelp || flags.contains(name.lowercased().replacing("_", with: "-")) else {
                throw Misuse(sentence: sentence + "; rename the variable, or unset it")
            }
            warnings.append(sentence)
        }
        return warnings
    }

    /// The settings in `VIKDB_FLAG_…` variables, sorted by name.
    private static func environment() throws(Misuse) -> [Setting] {
        var settings: [Setting] = []
        var variable = environ
        while let text = variable.pointee.map({ String(cString: $0) }) {
            variable += 1
            let parts: [String] = text.fields(separatedBy: "=", maxSplits: 1)
            guard text.hasPrefix(prefix), parts.count == 2 else { continue }
            let name: String = parts[0].dropFirst(prefix.count).lowercased().replacing("_", with: "-")
            settings.append(try Setting(name, parts[1][...], from: parts[0], .environment))
        }
        return settings.sorted { $0.name < $1.name }
    }

    /// Reads `name = value` lines.
    private static func read(_ path: String) throws(Misuse) -> [Setting] {
        let text: String
        do throws(CommandFailure) {
            text = try InputStream(path, secretOf: "the settings").text(limit: maxFileBytes)
        } catch {
            throw Misuse(sentence: "-config: \(error.sentence)")
        }
        var settings: [Setting] = []
        // Splitting at "\n" would miss CRLF, which Swift treats as a single, different character.
        for (number, line) in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated() {
            let origin = "\(path):\(number + 1)"
            let setting = try placing(origin) { () throws(Misuse) in try SettingsText.setting(line) }
            guard let (name, value) = setting else { continue }
            guard name != configFlag else { throw Misuse(sentence: "\(origin): -config cannot be set in a file") }
            settings.append(try Setting(name, value, from: origin, .file))
        }
        return settings
    }

    /// Prefixes any error from `body` with `origin`.
    private static func placing<Result>(
        _ origin: String, _ body: () throws(Misuse) -> Result
    ) throws(Misuse) -> Result {
        do throws(Misuse) {
            return try body()
        } catch {
            throw Misuse(sentence: "\(origin): \(error.sentence)")
        }
    }
}
