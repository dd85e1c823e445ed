import Glibc

/// The files that an earlier benchmark left where this one will write. They must not pass for its result.
struct OutdatedReports: Sendable {
    private struct Document: Encodable {
        let verified: Bool = false
        let problem: String
    }

    private let json: String?
    private let page: String?

    /// The file of `--compare` is an input, so it stays until there are new figures.
    init(_ flags: ClusterCommand) {
        let input = Self.identity(of: flags.compare)
        func outdated(_ path: String?) -> String? {
            guard let file = Self.identity(of: path), file != input else { return nil }
            return path
        }
        json = outdated(flags.json)
        page = outdated(flags.report)
    }

    /// Errors are left to ``ReportOutput``, which writes to the same files.
    func replace(with problem: String) {
        if let json { try? OutputFile("--json", path: json).write(json: Document(problem: problem)) }
        let notice: Markup = "<!doctype html>\n<meta charset=\"utf-8\">\n<p>NOT VERIFIED: \(problem)</p>\n"
        if let page { try? OutputFile("--report", path: page).write(notice.text) }
    }

    /// Nil unless it is a regular file with contents.
    private static func identity(of path: String?) -> [UInt]? {
        var status = stat()
        guard let path, path != "-", stat(path, &status) == 0 else { return nil }
        guard status.st_mode & S_IFMT == S_IFREG, status.st_size > 0 else { return nil }
        return [status.st_dev, status.st_ino]
    }
}
