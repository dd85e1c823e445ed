import Foundation

/// A text file of the repository. Its path is relative to the root, such as `docs/metrics.md`.
package struct RepositoryFile {
    package let path: String
    package let text: String

    package init(path: String, text: String) {
        self.path = path
        self.text = text
    }

    var lines: [Substring] { text.split(separator: "\n", omittingEmptySubsequences: false) }

    /// The 1-based number of the line that contains `index`.
    func line(of index: String.Index) -> Int { 1 + text[..<index].count { $0.isNewline } }
}

/// A rule violation, printed like a compiler error so that editors can jump to it.
package struct Finding: Hashable, Comparable, CustomStringConvertible {
    package let path: String
    package let line: Int
    package let message: String

    package var description: String { "\(path):\(line): error: \(message)" }

    package static func < (one: Finding, other: Finding) -> Bool {
        (one.path, one.line, one.message) < (other.path, other.line, other.message)
    }
}

/// The input to the rules: a repository's Swift sources, its Markdown and the names of its files and folders.
package struct SourceTree {
    let sources: [SwiftSource]
    let documents: [RepositoryFile]
    let paths: Set<String>

    package init(_ files: [RepositoryFile], otherPaths: Set<String> = []) {
        sources = files.filter { $0.path.hasSuffix(".swift") }.map(SwiftSource.init)
        documents = files.filter { $0.path.hasSuffix(".md") }
        paths = otherPaths.union(files.map(\.path))
    }

    /// Reads this repository.
    package init() throws {
        let root = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../..").standardized
        let files = FileManager.default
        var paths = try files.contentsOfDirectory(atPath: root.path)
        for folder in ["Sources", "Tests", "clients", "deploy", "docs", "examples", "scripts"] {
            paths += try files.subpathsOfDirectory(atPath: root.appending(path: folder).path).map { "\(folder)/\($0)" }
        }
        let texts = paths.filter { $0.hasSuffix(".swift") || $0.hasSuffix(".md") }.sorted()
        self.init(
            try texts.map {
                RepositoryFile(path: $0, text: try String(contentsOf: root.appending(path: $0), encoding: .utf8))
            }, otherPaths: Set(paths))
    }

    /// All violations of the rules for layers, files, names and documents.
    package func findings() -> [Finding] {
        // A case-insensitive disk puts the folders of `Sources/vikdb` beside the layers.
        let program: Set<String> = ["Program", "ClientCommands", "NodeCommands"]
        let vikDB = sources.filter { $0.folders.starts(with: ["Sources", "VikDB"]) && !program.contains($0.layer) }
        let findings =
            LayerRules.vikDB.findings(in: vikDB) + CircleRules.vikDB.findings(in: vikDB)
            + NameRules.repository.findings(in: sources) + sources.flatMap(StatementRules.findings)
            + documentFindings()
        return findings.sorted()
    }
}
