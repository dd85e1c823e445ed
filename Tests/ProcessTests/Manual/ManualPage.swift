import Testing

/// A page under `docs`, for tests that run its commands.
struct ManualPage {
    private let text: String

    init(_ name: String) {
        text = TextFile.read(Repository.root + "/docs/" + name)
    }

    /// The first code block that contains `part`.
    func block(containing part: String) throws -> String {
        let pieces: [Substring] = text.split(separator: "```", omittingEmptySubsequences: false)
        let blocks: [Substring] = stride(from: 1, to: pieces.count, by: 2).map { pieces[$0] }
        let block = try #require(blocks.first { $0.contains(part) }, "\(part)")
        // The first line names the language.
        return String(block.drop { $0 != "\n" })
    }

    /// The definitions of the page's shell functions that have several lines.
    var functions: String {
        text.matches(of: /(?m)^\w+\(\) \{[^}\n]*\n(?:  .*\n)+\}\n/).map(\.output).joined()
    }
}
