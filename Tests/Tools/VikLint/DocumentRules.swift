import Foundation

/// Checks that the documents' references to the code and to each other resolve.
extension SourceTree {
    package func documentFindings() -> [Finding] {
        let files = documents + sources.map(\.file).filter { !$0.path.hasPrefix("Tests/Tools/VikLint/") }
        return metricFindings() + invariantFindings(files) + documents.flatMap(linkFindings)
    }

    /// docs/metrics.md lists exactly the metrics that the gateway exports.
    private func metricFindings() -> [Finding] {
        let name = /\bvikdb_[a-z_]+/
        guard let code = sources.first(where: { $0.path.hasSuffix("/MetricsText.swift") })?.file,
            let page = documents.first(where: { $0.path == "docs/metrics.md" })
        else { return [Finding(path: "docs/metrics.md", line: 1, message: "there is no MetricsText.swift or no page")] }
        let metrics = Set(code.text.matches(of: name).map(\.output))
        let described = Set(page.text.matches(of: /(?m)^\| `(vikdb_[a-z_]+)`/).map(\.output.1))
        let missing = metrics.subtracting(described).map {
            Finding(path: page.path, line: 1, message: "no table describes \($0)")
        }
        let unknown = page.text.matches(of: name).filter { match in
            !metrics.contains(match.output)
                && !["_bucket", "_sum", "_count"].contains {
                    match.output.hasSuffix($0) && metrics.contains(match.output.dropLast($0.count))
                }
        }
        return missing
            + unknown.map {
                Finding(path: page.path, line: page.line(of: $0.range.lowerBound), message: "there is no \($0.output)")
            }
    }

    /// A reference such as "Invariant 9" must name a section of docs/invariants.md.
    private func invariantFindings(_ files: [RepositoryFile]) -> [Finding] {
        guard let page = documents.first(where: { $0.path == "docs/invariants.md" }) else { return [] }
        let numbers = Set(page.text.matches(of: /(?m)^## (\d+)\./).compactMap { Int($0.1) })
        let reference = /(?i)\binvariants?[\s\/]+(\d+(?:(?:,|,?[\s\/]+(?:and|or|to))[\s\/]+\d+)*)/
        return files.flatMap { file in
            file.text.matches(of: reference).flatMap { match in
                match.1.matches(of: /\d+/).filter { !numbers.contains(Int($0.output)!) }.map {
                    Finding(
                        path: file.path, line: file.line(of: $0.range.lowerBound),
                        message: "there is no invariant \($0.output)")
                }
            }
        }
    }

    /// Relative links must point to existing files, and their anchors to existing headings.
    private func linkFindings(_ page: RepositoryFile) -> [Finding] {
        let folder = page.path.split(separator: "/").dropLast().map { $0 + "/" }.joined()
        let prose = page.withoutCode
        return prose.text.matches(of: /\]\(([^)\s]+)\)/).compactMap { match -> Finding? in
            guard !match.1.contains(":") else { return nil }
            let parts = match.1.split(separator: "#", maxSplits: 1, omittingEmptySubsequences: false)
            let path = parts[0].isEmpty ? "/" + page.path : URL(filePath: "/\(folder)\(parts[0])").standardized.path
            let target = String(path.dropFirst())
            let message: String
            if !paths.contains(target) {
                message = "there is no \(target)"
            } else if parts.count > 1, !anchors(of: target).contains(String(parts[1])) {
                message = "\(target) has no heading #\(parts[1])"
            } else {
                return nil
            }
            return Finding(path: page.path, line: prose.line(of: match.range.lowerBound), message: message)
        }
    }

    /// The anchors that GitHub generates for a page's headings.
    private func anchors(of path: String) -> Set<String> {
        guard let page = documents.first(where: { $0.path == path }) else { return [] }
        var anchors: Set<String> = []
        for line in page.withoutFences.lines where line.hasPrefix("#") {
            let title = line.drop { $0 == "#" }.trimmingPrefix(while: \.isWhitespace).replacing(/\]\([^)]*\)/, with: "")
            let anchor = String(
                title.lowercased().replacing(" ", with: "-").filter {
                    $0.isLetter || $0.isNumber || $0 == "-" || $0 == "_"
                })
            let repeated = (1...).lazy.map { "\(anchor)-\($0)" }
            anchors.insert(anchors.contains(anchor) ? repeated.first { !anchors.contains($0) }! : anchor)
        }
        return anchors
    }
}

/// Markdown filters that preserve line numbers.
extension RepositoryFile {
    var withoutFences: RepositoryFile {
        var isFenced = false
        let kept = lines.map { line -> Substring in
            let isFence = line.trimmingPrefix(while: \.isWhitespace).hasPrefix("```")
            if isFence { isFenced.toggle() }
            return isFence || isFenced ? "" : line
        }
        return RepositoryFile(path: path, text: kept.joined(separator: "\n"))
    }

    fileprivate var withoutCode: RepositoryFile {
        RepositoryFile(path: path, text: withoutFences.text.replacing(/`[^`\n]*`/, with: ""))
    }
}
