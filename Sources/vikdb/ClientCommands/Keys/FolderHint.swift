import FoundationEssentials

/// What to tell a user who has named a folder, such as `config/`, where a command takes one key. It sends no request,
/// which most access tokens would be denied.
enum FolderHint {
    /// Prints nothing unless `key` ends with a slash.
    ///
    /// - Parameter alternative: the command that takes `-prefix`, if `command` itself does not.
    static func warn(about key: Data, as command: String, suggesting alternative: String? = nil) {
        guard let text = text(about: key) else { return }
        let arguments = HistoryFlags.shellArguments(for: key, after: "-prefix ")
        StandardError.warn(command, "\(text) vikdb \(alternative ?? command) \(arguments)")
    }

    /// For a line of `vikdb txn`.
    static func warn(aboutDeletionOf key: Data) {
        if let text = text(about: key) { StandardError.warn("txn", "\(text) delete-prefix") }
    }

    static func warn(aboutWatchOf key: Data) {
        if let text = text(about: key) { StandardError.warn("watch", "\(text) it without -key") }
    }

    private static func text(about key: Data) -> String? {
        guard key.last == UInt8(ascii: "/") else { return nil }
        return "\(KeyEncoding.text.text(of: key)) names only one key. For all keys that begin with it, use"
    }
}
