extension SourceTree {
    private static let columns = 120

    /// Limits comments and prose to 120 columns; the formatter handles code. Text that cannot be wrapped is exempt:
    /// string literals, Markdown table rows, and indented or fenced code blocks.
    package func columnFindings() -> [Finding] {
        let prose = documents.map { page in
            let lines = page.withoutFences.lines.map { $0.hasPrefix("|") || $0.hasPrefix("    ") ? "" : $0 }
            return RepositoryFile(path: page.path, text: lines.joined(separator: "\n"))
        }
        let comments = sources.map { source in
            let lines = source.file.lines.map { $0.trimmingPrefix(while: \.isWhitespace).hasPrefix("//") ? $0 : "" }
            return RepositoryFile(path: source.file.path, text: lines.joined(separator: "\n"))
        }
        return (comments + prose).flatMap { file in
            zip(1..., file.lines).filter { $0.1.utf8.count > Self.columns && $0.1.count > Self.columns }.map {
                Finding(path: file.path, line: $0.0, message: "\($0.1.count) columns, more than \(Self.columns)")
            }
        }
    }
}
