import ArgumentParser
import FoundationEssentials
import VikClient
import VikCommandLine
import VikWire

/// `vikdb diff`: shows how values differ between two points.
struct DiffCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff", abstract: "Shows how keys have changed since an earlier point.",
        discussion: """
              vikdb diff -prefix config/ -since 1h

            Text values are shown as a unified diff, with control characters escaped, and binary ones by their size. A \
            key is also shown if it has gained or lost a time to live or a lease. A key that was changed and then \
            changed back is left out.
            """)

    @OptionGroup var selection: HistoryFlags

    @Option(name: .both("since"), help: .point("The earlier state."), transform: FlagValues.point)
    var since: VikClient.Point

    @Option(name: .both("at"), help: .point("The later state, by default the present."), transform: FlagValues.point)
    var at: VikClient.Point?

    @OptionGroup var cluster: ClusterFlags

    func validate() throws { try selection.requireKeys() }

    func run(_ db: VikClient) async throws {
        var isEmpty = true
        var scan = try selection.differences(db, since: since)
        if let at { scan = scan.until(at) }
        var pages = scan.makeAsyncIterator()
        while let page = try await pages.nextPage() {
            if !page.items.isEmpty { isEmpty = false }
            switch selection.output {
            case .text: try StandardOutput.write(lines: page.items.flatMap(lines(of:)))
            case .json:
                var json = JSONWriter()
                for item in page.items { item.after.writeLine(to: &json, before: item.before, hasValues: true) }
                try StandardOutput.write(json.bytes)
            }
        }
        if isEmpty, let hint = try await selection.hintAtFolder(db) { StandardError.warn("diff", hint) }
    }

    /// The diff of one key. A key that does not exist is compared as an empty text.
    private func lines(of difference: VikClient.Difference) -> [String] {
        let key = selection.text(of: difference.key)
        let old = difference.before?.value
        let new = difference.after.value
        let oldOrigin = difference.before?.origin ?? "did not exist"
        let newOrigin = new == nil ? "deleted in \(difference.after.origin)" : difference.after.origin
        var header = [Terminal.bold("--- \(key)\t\(oldOrigin)"), Terminal.bold("+++ \(key)\t\(newOrigin)")]
        if let before = difference.before, new != nil, before.expires != difference.after.expires {
            header.append("\(Self.lifetime(of: before)) before, \(Self.lifetime(of: difference.after)) after")
        } else if old == new {
            header.append("its time to live was shortened")
        }
        if old == new { return header }
        guard let before = (old ?? "").printableText, let after = (new ?? "").printableText else {
            return header + ["binary value: \(Self.size(of: old)) before, \(Self.size(of: new)) after"]
        }
        return header + UnifiedDiff.lines(from: before, to: after).map(Self.text(of:))
    }

    private static func lifetime(of revision: VikClient.Revision) -> String {
        guard revision.expires else { return "permanent" }
        return revision.hasLease ? "with a lease" : "with a time to live"
    }

    private static func size(of value: VikBytes?) -> String {
        guard let value else { return "none" }
        return "\(value.data.count) bytes"
    }

    /// The line with its control characters escaped, in colour on a terminal.
    private static func text(of line: UnifiedDiff.Line) -> String {
        let text = line.mark + KeyEncoding.text.text(of: line.text.utf8.span.withUnsafeBytes { Data($0) })
        switch line.mark {
        case "-": return Terminal.red(text)
        case "+": return Terminal.green(text)
        default: return text
        }
    }
}
