import ArgumentParser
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
