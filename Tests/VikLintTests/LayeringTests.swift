import Testing
import VikLint

/// The `make lint` rules for layers, files and documents: each detects a violation.
struct LayeringTests {
    // MARK: Layers

    private let layers = LayerRules(forbidding: ["Raft": ["Glibc", "EventLoop"]])

    private static func source(_ path: String, _ text: String) -> SwiftSource {
        SwiftSource(RepositoryFile(path: "Sources/VikDB/" + path, text: text))
    }

    private func messages(_ findings: [Finding]) -> [String] { findings.map(\.message).sorted() }

    @Test func limitOfOneLayerDoesNotApplyToAnother() {
        #expect(layers.findings(in: [Self.source("Gateway/Route.swift", "import Glibc\nlet loop: EventLoop")]) == [])
    }

    @Test(arguments: [
        ("Raft/Core.swift", "import Glibc", "Raft may not use Glibc"),
        ("Raft/Log/Log.swift", "let loop: any EventLoop", "Raft may not use EventLoop"),
        ("Raft/Core.swift", #"let text = "\(EventLoop.self)""#, "Raft may not use EventLoop"),
        ("Gateway/Route.swift", "import Foundation", "Gateway may not use Foundation"),
    ])
    func forbiddenDependencyIsReported(path: String, text: String, message: String) {
        let findings = layers.findings(in: [Self.source(path, text)])
        #expect(messages(findings) == [message])
        #expect(findings.first?.path == "Sources/VikDB/" + path)
    }

    @Test func commentsAndStringLiteralsAreNotDependencies() {
        let text = """
            /// As an EventLoop has it.
            let text = "EventLoop" + #"EventLoop \\(EventLoop) "EventLoop"# // EventLoop
            let more = \"\"\"
                EventLoop
                \"\"\"
            """
        #expect(layers.findings(in: [Self.source("Raft/Text.swift", text)]) == [])
    }

    // MARK: Files

    /// Table needs Block needs Cursor needs Table, through an extension in a separate file.
    private let circle = [
        source("Engine/Table.swift", "struct Table {}"), source("Engine/Table+Reading.swift", "let block: Block"),
        source("Engine/Blocks/Block.swift", "struct Block { let cursor: Cursor }"),
        source("Engine/Blocks/Cursor.swift", "struct Cursor { let table: Table }"),
        source("Engine/Other.swift", "struct Other { let table: Table }"),
    ]

    @Test func cycleOfThreeFilesIsReported() {
        #expect(
            messages(CircleRules(allowed: []).findings(in: circle)) == [
                "Block and files that it needs need it: Block: Cursor; Cursor: Table; Table: Block"
            ])
        #expect(CircleRules(allowed: []).findings(in: Array(circle.dropFirst())) == [])
    }

    @Test func allowedCycleMustMatchItsListedFiles() {
        let allowed = CircleRules(allowed: [AllowedCircle("Engine", "Block Cursor Table", because: "a test")])
        #expect(allowed.findings(in: circle) == [])
        #expect(allowed.findings(in: Array(circle.dropFirst())).count == 3)
        let grown = circle + [Self.source("Engine/Table+Others.swift", "let other: Other")]
        #expect(messages(allowed.findings(in: grown)).first?.hasPrefix("Other and files that it needs") == true)
    }

    @Test func typeNameDeclaredInTwoFilesIsReported() {
        let sources = [
            Self.source("Node/A.swift", "enum Role {}"), Self.source("Raft/B.swift", "\nfinal class Role {}"),
        ]
        #expect(
            messages(NameRules(exceptions: [:]).findings(in: sources)) == [
                "there is another Role in Sources/VikDB/Node/A.swift"
            ])
        #expect(NameRules(exceptions: ["Role": "a test"]).findings(in: sources) == [])
        #expect(NameRules(exceptions: ["Role": "a test"]).findings(in: [sources[0]]).count == 1)
    }

    // MARK: Statements

    @Test(arguments: [
        ("    (count, cost) = (0, 1)", 1), ("let (first, last) = try (open(), close())", 1), ("(a.b, c) = (", 1),
        ("(left, right) = (right, left)", 0), ("let (key, value) = entry", 0),
    ])
    func tupleAssignmentIsReportedUnlessItIsASwap(line: String, count: Int) {
        let source = SwiftSource(RepositoryFile(path: "A.swift", text: line))
        #expect(StatementRules.findings(in: source).count == count)
    }

    // MARK: Documents

    private func findings(_ files: KeyValuePairs<String, String>) -> [String] {
        let metrics = [
            RepositoryFile(path: "Sources/VikDB/Gateway/MetricsText.swift", text: #"gauge("vikdb_term")"#),
            RepositoryFile(path: "docs/metrics.md", text: "| `vikdb_term` | gauge |"),
            RepositoryFile(path: "docs/invariants.md", text: "## 1. First\n\n## 2. Second\n"),
        ]
        let added = files.map { RepositoryFile(path: $0.key, text: $0.value) }
        let replaced = Set(added.map(\.path))
        return SourceTree(added + metrics.filter { !replaced.contains($0.path) }).documentFindings().sorted().map {
            "\($0.path):\($0.line): \($0.message)"
        }
    }

    @Test func mismatchBetweenMetricsAndTheirDocumentationIsReported() {
        #expect(findings([:]) == [])
        #expect(
            findings(["docs/metrics.md": "# Metrics\n`vikdb_lag`"]) == [
                "docs/metrics.md:1: no table describes vikdb_term", "docs/metrics.md:2: there is no vikdb_lag",
            ])
    }

    @Test func referenceToAMissingInvariantIsReported() {
        #expect(
            findings([
                "Sources/VikDB/Raft/Log.swift": "/// Keeps invariants 1, 2 and 3, and invariant\n/// 4.",
                "docs/page.md": "Invariant 2, invariant 20.",
            ]) == [
                "Sources/VikDB/Raft/Log.swift:1: there is no invariant 3",
                "Sources/VikDB/Raft/Log.swift:2: there is no invariant 4", "docs/page.md:1: there is no invariant 20",
            ])
    }

    @Test func brokenLinksAreReported() {
        let page = """
            # A `title`, with (marks)
            [here](#a-title-with-marks), [there](invariants.md#1-first), [out](https://example.com), `[code](none)`
            [no page](none.md)
            [no heading](invariants.md#3-third), [nor here](#b)
            """
        #expect(
            findings(["docs/page.md": page]) == [
                "docs/page.md:3: there is no docs/none.md",
                "docs/page.md:4: docs/invariants.md has no heading #3-third",
                "docs/page.md:4: docs/page.md has no heading #b",
            ])
    }

    @Test func longLinesAreReported() {
        let text = String(repeating: "ä", count: 121)
        let tree = SourceTree([
            RepositoryFile(path: "a.swift", text: "// \(text.dropLast(4))\n// \(text)"),
            RepositoryFile(path: "b.md", text: "| \(text) |\n```\n\(text)\n```\n\(text)"),
        ])
        #expect(tree.columnFindings().map { "\($0.path):\($0.line)" } == ["a.swift:2", "b.md:5"])
    }
}
