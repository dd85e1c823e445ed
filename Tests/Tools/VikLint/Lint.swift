import Foundation

/// Run by `make lint` after the formatter. Prints one finding per line, and exits with status 1 if there are any.
@main
struct Lint {
    static func main() throws {
        let tree = try SourceTree()
        let findings = tree.findings() + tree.columnFindings()
        for finding in findings.sorted() { print(finding) }
        if !findings.isEmpty { exit(1) }
    }
}
