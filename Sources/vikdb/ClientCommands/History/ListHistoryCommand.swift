import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient
import VikCommandLine
import VikWire

/// `vikdb history`: lists the changes to keys, or forgets them.
struct ListHistoryCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Lists the changes to a key, with their times and authors.",
        discussion: """
              vikdb history config/db
              vikdb history -prefix config/ -deleted

            Changes are listed by key, newest first, with long values cut short; vikdb get KEY -at VERSION prints one \
            in full. A touch is listed if it makes a permanent key expire, or another one expire sooner. In JSON it is \
            a put with the field "touched". The exit status is 1 if there are no changes for the key.

            To remove a leaked secret, overwrite it and run vikdb history -forget. That erases the history of all keys \
            on all nodes, and needs an admin.
            """)

    @OptionGroup var selection: HistoryFlags

    @Option(name: .both("since"), help: .point("List only later changes."), transform: FlagValues.point)
    var since: VikClient.Point?

    @Option(
        name: .both("limit"), help: .value("changes", "Maximum number of changes.", default: "all"),
        transform: FlagValues.number(1...Int.max))
    var limit: Int?

    @Flag(name: .both("deleted"), help: "List only the keys that are deleted now, each with its deletion.")
    var isDeletedOnly: Bool = false

    @Flag(name: .both("keys-only"), help: "Leave out the values.")
    var isKeysOnly: Bool = false

    @Flag(name: .both("forget"), help: "Erase the history of all keys.")
    var forgets: Bool = false

    @Option(
        name: .both("through"),
        help: .value("version", "For -forget: the oldest state to keep.", default: "the current one"))
    var through: UInt64?

    @Flag(name: .both("yes"), help: "For -forget: do not ask. Required without a terminal.")
    var isConfirmed: Bool = false

    @OptionGroup var cluster: ClusterFlags

    private static let pageItems: Int = 1_000
    private static let valueColumns: Int = 72

    func validate() throws {
        guard forgets else {
            if through != nil || isConfirmed { throw ValidationError("-through and -yes need -forget") }
            return try selection.requireKeys()
        }
        let hasListFlag = since != nil || limit != nil || isDeletedOnly || isKeysOnly
        if selection.hasKeys || hasListFlag {
            throw ValidationError("-forget applies to all keys, and takes only -through and -yes")
        }
    }

    func run(_ db: VikClient) async throws {
        if forgets { try await forget(db) } else { try await list(db) }
    }

    private func list(_ db: VikClient) async throws {
        var left: Int = limit ?? .max
        var scan = try selection.revisions(db, since: since).pageSize(min(left, Self.pageItems))
        if isKeysOnly { scan = scan.keysOnly() }
        if isDeletedOnly { scan = scan.setting("deleted", "true").setting("lifetimes", nil) }
        var pages = scan.makeAsyncIterator()
        var lastKey: VikBytes? = nil
        var oldest: UInt64 = 0
        // Reading a flag takes as long as writing a line.
        let isJSON: Bool = selection.output == .json
        let hasValues: Bool = !isKeysOnly
        while left > 0, let page = try await pages.nextPage() {
            var lines: [String] = []
            var json = JSONWriter()
            for revision in page.items.prefix(left) {
                if isJSON {
                    revision.writeLine(to: &json, hasValues: hasValues)
                } else {
                    if revision.key != lastKey { lines.append(Terminal.bold(selection.text(of: revision.key))) }
                    lines.append(line(of: revision))
                }
                lastKey = revision.key
            }
            try isJSON ? StandardOutput.write(json.bytes) : StandardOutput.write(lines: lines)
            left -= page.items.count
            oldest = page.oldest
        }
        let hasReachedBeginning = since == nil && left > 0
        if hasReachedBeginning, oldest > 0 {
            StandardError.warn("history", "this node's history begins at version \(oldest)")
        }
        if lastKey == nil, selection.key != nil {
            FolderHint.warn(about: try selection.bytes(), as: "history")
            throw CommandFailure("no changes to this key in history", status: ClusterStatus.notFound)
        }
    }

    private func line(of revision: VikClient.Revision) -> String {
        let head = "  " + Terminal.dim(revision.origin + ":")
        guard let value = revision.value else { return "\(head) \(Terminal.red("deleted"))" }
        if revision.isTouch { return "\(head) set a time to live" }
        let verb = revision.expires ? "put, expiring" : "put"
        if isKeysOnly { return "\(head) \(verb)" }
        guard let text = value.printableText else { return "\(head) \(verb) (\(value.summary))" }
        // Only the start of a long value is escaped. The extra character makes `cut` mark it as cut.
        let start = text.prefix(Self.valueColumns + 1)
        let escaped = KeyEncoding.text.text(of: Data(start.utf8))
        return "\(head) \(verb) \(Terminal.cut(escaped, to: Self.valueColumns))"
    }

    private func forget(_ db: VikClient) async throws {
        if !isConfirmed {
            guard Confirmation.canAsk else {
                throw CommandFailure("there is no terminal to ask in: add -yes to erase all history", status: EX_USAGE)
            }
            try Confirmation.require("Erase the history of all keys? Earlier changes can then not be undone.")
        }
        let version = try await db.forgetHistory(through: through)
        switch selection.output {
        case .json: try StandardOutput.write(line: ["through": version].jsonLine())
        case .text:
            try StandardOutput.write(line: "forgot the states before version \(version); backups still have them")
        }
    }
}
