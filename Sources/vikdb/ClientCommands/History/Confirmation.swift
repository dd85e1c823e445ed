import Glibc

/// Asks the user before a command does something drastic.
enum Confirmation {
    static var canAsk: Bool { isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 }

    /// - Throws: ``CommandFailure`` unless the answer is yes.
    static func require(_ question: String) throws(CommandFailure) {
        StandardError.writeProgress("\(question) [y/N] ")
        StandardError.drain()
        let typed = readLine() ?? ""
        let answer = typed.filter { !$0.isWhitespace }.lowercased()
        guard answer == "y" || answer == "yes" else {
            throw CommandFailure("nothing was changed", status: ClusterStatus.rejected)
        }
    }
}
