import VikCommandLine
import VikPlatform
import VikWire

/// The line of an installed node's settings that names the members to ask while its store is empty. It does no I/O.
struct JoinSetting {
    private let addresses: [HostPort]

    private static let replacedNames: Set<String> = ["cluster", "join"]

    /// - Parameter known: addresses to keep, since the operator may have added them.
    init(for bundle: NodeBundle, keeping known: [HostPort] = []) {
        var seen: Set = [bundle.address.canonical]
        let others = (bundle.peers + known).filter { seen.insert($0.canonical).inserted }
        addresses = others.isEmpty ? [bundle.address] : Array(others.prefix(WireLimits.maxMembers))
    }

    /// Nil if the settings have no `cluster`, and name all the bundle's members already.
    init?(for bundle: NodeBundle, refreshing settings: SettingsFile) {
        guard let known = try? FlagValues.addresses(settings["join"] ?? settings["cluster"] ?? "") else { return nil }
        self.init(for: bundle, keeping: known)
        if settings["cluster"] == nil, Set(addresses.map(\.canonical)).isSubset(of: known.map(\.canonical)) {
            return nil
        }
    }

    var line: String { "join = " + addresses.map(\.description).joined(separator: ",") }

    /// A settings file with this line in place of its `cluster` or `join`.
    func applied(to file: [UInt8]) -> [UInt8] {
        let text = String(decoding: file, as: UTF8.self)
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).map { old -> String in
            let name = (try? SettingsText.setting(old))?.name ?? ""
            return Self.replacedNames.contains(name) ? line : String(old)
        }
        return Array(lines.joined(separator: "\n").utf8)
    }
}
