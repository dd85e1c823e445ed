import VikTestSupport

/// A script whose output goes to a terminal.
struct TerminalSession {
    private static let columns = 60

    let process: ChildProcess

    init(_ script: String, in shell: CommandShell) throws {
        TextFile.write("stty cols \(Self.columns) rows 50\n\(script)\n", to: shell.path("terminal.sh"))
        TextFile.write("", to: shell.path("terminal.out"))
        process = try shell.start("terminal", "SHELL=/bin/sh exec script -qefc 'sh terminal.sh' /dev/null </dev/null")
    }

    /// What a person sees, without colours. Rows that wrapped are joined again.
    var screen: String {
        let erase: Unicode.Scalar = "\u{1}"
        let sent = process.output.replacing(/\u{1B}\[[0-9;]*m/, with: "").replacing("\u{1B}[K", with: String(erase))
        var finishedRows = ""
        var row: [Character] = []
        var column = 0
        func finishRow(_ separator: String) {
            finishedRows += String(row) + separator
            row = []
            column = 0
        }
        for scalar in sent.unicodeScalars {
            switch scalar {
            case "\n": finishRow("\n")
            case "\r": column = 0
            case erase: row.removeSubrange(column...)
            default:
                if column == Self.columns { finishRow("") }
                row.replaceSubrange(column..<min(column + 1, row.count), with: [Character(scalar)])
                column += 1
            }
        }
        return finishedRows + String(row)
    }

    func wait(for text: String) throws {
        try poll(for: "\(text) in \(screen)") { screen.contains(text) ? () : nil }
    }

    func finalScreen() throws -> String {
        _ = try process.wait()
        return screen
    }
}
