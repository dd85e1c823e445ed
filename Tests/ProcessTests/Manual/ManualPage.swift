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
}

/// A file under `examples`.
struct Example {
    static let curlRecipes: Example = .init("curl-recipes.sh")

    let text: String

    init(_ name: String) {
        text = TextFile.read(Repository.root + "/examples/" + name)
    }

    /// The lines of a script between its output, which is in comments that begin with "#> ".
    var steps: [Substring] { text.split(separator: /(?m)(?:^#> .*\n)+/) }

    var output: String { text.matches(of: /(?m)^#> (.*\n)/).map(\.1).joined() }

    /// The definitions of the script's functions that have several lines.
    var functions: String {
        text.matches(of: /(?m)^\w+\(\) \{[^}\n]*\n(?:  .*\n)+\}\n/).map(\.output).joined()
    }
}
