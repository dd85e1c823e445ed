import Glibc

/// Asks the user before a command does something drastic.
enum Confirmation {
    static var canAsk: Bool { isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 }

    /// - Throws: ``CommandFailure`` unless the answer is yes.
    static func require(_ question: String) throws(CommandFailure) {
        StandardError.writeProgress("\(question) [y/N] ")
        StandardError.drain()
        guard ["y", "yes"].contains(readLine()?.filter { !$0.isWhitespace }.lowercased()) else {
            throw CommandFailure("nothing was changed", status: ClusterStatus.refused)
        }
    }
}
