import Glibc

/// Asks the user before a command does something drastic.
enum Confirmation {
    static var canAsk: Bool { isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 }

    /// - Throws: ``CommandFailure`` unless the answer is yes.
    static func require(_ question: String) throws(CommandFailure) {
        StandardError.write(prompt: "\(question) [y/N] ")
        let typed: String? = readLine()
        // Ctrl-D leaves the cursor after the question.
        if typed == nil { StandardError.write(line: "") }
        let answer = typed?.filter { !$0.isWhitespace }.lowercased()
        guard answer == "y" || answer == "yes" else {
            throw CommandFailure("nothing was changed", status: ClusterStatus.rejected)
        }
    }
}
