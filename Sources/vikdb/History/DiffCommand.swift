import ArgumentParser
import FoundationEssentials
import VikClient

/// `vikdb diff`: shows how values differ between two points.
struct DiffCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff", abstract: "Shows how keys have changed since an earlier point.",
        discussion: """
              vikdb diff -prefix config/ -since 1h

            Text values are shown as a unified diff, with control characters escaped, and binary ones by their size. \
            Keys that have their earlier value again are left out.
            """)

    @OptionGroup var selection: HistoryFlags

    @Option(name: .both("since"), help: .point("The earlier state."), transform: FlagValues.point)
    var since: VikClient.Point

    @Option(name: .both("at"), help: .point("The later state, if not the present."), transform: FlagValues.point)
    var at: VikClient.Point?

    @OptionGroup var cluster: ClusterFlags

    func validate() throws { try selection.requireKeys() }

    func run(_ db: VikClient) async throws {
        let scan = try selection.differences(db, since: since)
        var pages = (at.map(scan.until) ?? scan).makeAsyncIterator()
        while let page = try await pages.nextPage() {
            try StandardOutput.write(
                lines: selection.output == .text
                    ? page.items.flatMap(lines(of:))
                    : page.items.map { try RevisionLine($0.after, before: $0.before, hasValues: true).jsonLine() })
        }
    }

    private func lines(of difference: VikClient.Difference) -> [String] {
        let (key, old, new) = (selection.text(of: difference.key), difference.before?.value, difference.after.value)
        let header = [
            "--- \(key)\t\(difference.before?.origin ?? "did not exist")",
            "+++ \(key)\t\(new == nil ? "deleted in " : "")\(difference.after.origin)",
        ].map(Terminal.bold)
        guard let before = (old ?? "").printableText, let after = (new ?? "").printableText else {
            let sizes = [old, new].map { $0.map { "\($0.data.count) bytes" } ?? "none" }
            return header + ["binary value: \(sizes[0]) before, \(sizes[1]) after"]
        }
        return header
            + UnifiedDiff.lines(from: before, to: after).map { line in
                let text = line.mark + KeyEncoding.text.text(of: Data(line.text.utf8))
                return line.mark == "-" ? Terminal.red(text) : line.mark == "+" ? Terminal.green(text) : text
            }
    }
}
