import VikClientCommands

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
