import VikClientCommands
import VikPlatform
import VikStorage

/// Where a setting comes from, in order of increasing precedence.
enum SettingSource: Comparable {
    case file, environment, commandLine
}

/// Settles a conflict between `-data-dir` and the two flags for its subdirectories.
///
/// The source with the higher precedence wins. But `-wal-path` and `-sstable-dir` won from any source in version 0.4,
/// so a store that exists only there stays in use. If both places hold one, either could be meant.
struct DirectoryChoice {
    struct Setting {
        let name: String
        let value: String
        let origin: String
        let source: SettingSource

        fileprivate var text: String { "-\(name) \(value) (from \(origin))" }
    }

    private static let subdirectories = [(flag: "wal-path", name: "wal"), (flag: "sstable-dir", name: "sstables")]

    /// The flags that must be dropped, because `-data-dir` overrides them.
    private(set) var overridden: [String] = []
    private(set) var warnings: [String] = []

    /// - Parameter settings: in order of increasing precedence.
    init(_ settings: [Setting]) throws(Misuse) {
        guard let parent = settings.last(where: { $0.name == "data-dir" }) else { return }
        let fileSystem = PosixFileSystem()
        // The settings that name another directory than -data-dir would, each with the one that it would.
        var conflicts: [(setting: Setting, alternative: String)] = []
        for (flag, name) in Self.subdirectories {
            guard let setting = settings.last(where: { $0.name == flag }) else { continue }
            let alternative = parent.value + "/" + name
            let agrees = fileSystem.canonicalPath(setting.value) == fileSystem.canonicalPath(alternative)
            if !agrees { conflicts.append((setting, alternative)) }
        }
        let weaker = conflicts.filter { $0.setting.source < parent.source }
        guard !weaker.isEmpty else {
            // The specific flags win. That deserves a warning only if one source has set all three.
            let sameSource = conflicts.filter { $0.setting.source == parent.source }
            if sameSource.count == Self.subdirectories.count {
                let names = conflicts.map(\.setting.text).joined(separator: " and ")
                warnings = ["\(parent.text) has no effect beside \(names)"]
            }
            return
        }
        let names = weaker.map(\.setting.text).joined(separator: " and ")
        if try !Self.hasStore(inAnyOf: weaker.map(\.setting.value)) {
            overridden = weaker.map(\.setting.name)
            warnings = ["\(parent.text) overrides \(names)"]
        } else if try Self.hasStore(inAnyOf: weaker.map(\.alternative)) {
            throw Misuse(
                sentence:
                    "there is a store in \(parent.text), and another in \(names): remove one of the settings, or give "
                    + "-wal-path and -sstable-dir instead of -data-dir")
        } else {
            warnings = [
                "\(parent.text) holds no store, so the one in \(names) stays in use: remove one of the settings"
            ]
        }
    }

    private static func hasStore(inAnyOf directories: [String]) throws(Misuse) -> Bool {
        do throws(StorageError) {
            for directory in directories where try LockedStore.isIn(directory, PosixFileSystem()) { return true }
            return false
        } catch {
            throw Misuse(
                sentence: "cannot tell which directory holds the store (\(error)): remove the setting that is not meant"
            )
        }
    }
}
