import ArgumentParser
import Glibc
import VikCommandLine
import VikDB

/// Writes a report in all the forms that the flags ask for.
struct ReportOutput: Sendable {
    private let earlier: EarlierReport?
    private let json: OutputFile?
    private let page: OutputFile?
    private let outdated: OutdatedReports

    /// Throws if a file cannot be used, and has then changed none.
    init(_ flags: ClusterCommand, _ plan: ClusterPlan) throws {
        if let path = flags.json, path == flags.report {
            throw ValidationError("--json and --report are both \(path), expected different files")
        }
        earlier = try flags.compare.map { path in try EarlierReport(path: path, for: plan) }
        json = try flags.json.map { path in try OutputFile("--json", path: path) }
        page = try flags.report.map { path in try OutputFile("--report", path: path) }
        outdated = OutdatedReports(flags)
        outdated.replace(with: "the benchmark has not finished")
    }

    /// Creates no file if no run has figures. If one form cannot be written, the others still are.
    func write(_ report: Report) throws {
        ProgressLine.clear()
        guard !report.series.isEmpty else { return outdated.replace(with: report.problem ?? "no run") }
        let comparison = earlier.map { Comparison($0, with: report) }
        let command = (["vikbench"] + CommandLine.arguments.dropFirst()).map(\.shellQuoted).joined(separator: " ")
        let writes: [Result<Void?, any Error>] = [
            Result { try json?.write(json: ReportDocument(report)) },
            Result { try page?.write(ReportPage(report: report, comparison: comparison, command: command).text) },
            Result { try OutputFile.forText(beside: [json, page]).write(report.text + (comparison?.text ?? "")) },
        ]
        for write in writes { try write.get() }
    }
}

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
