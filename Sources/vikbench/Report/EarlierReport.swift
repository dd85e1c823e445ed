import FoundationEssentials
import Glibc
import VikDB

/// The `--json` report of an earlier benchmark, for `--compare`.
struct EarlierReport {
    let path: String
    let series: [Series]
    let failovers: Failovers?
    let fdatasync: Double?
    /// Nil if the report comes from a version that did not record it.
    let machine: MachineFacts?
    /// Why it was not verified.
    let problem: String?

    /// Throws if the report's settings are not comparable with `plan`.
    init(path: String, for plan: ClusterPlan) throws {
        guard access(path, R_OK) == 0 else {
            throw BenchmarkError("cannot read --compare \(path): \(String(cString: strerror(errno)))")
        }
        guard let text = try? Data(contentsOf: URL(filePath: path)),
            let document = try? JSONDecoder().decode(EarlierDocument.self, from: text)
        else {
            throw BenchmarkError("--compare \(path): not a vikbench --json report")
        }
        let differences = Self.differences(document, plan)
        guard differences.isEmpty else {
            throw BenchmarkError(
                "--compare \(path): these figures cannot be compared: \(differences.joined(separator: ", "))")
        }
        self.path = path
        series = document.allSeries.filter { plan.clients.contains($0.clients) }
        failovers = document.failovers
        fdatasync = document.fdatasync
        machine = document.machine
        problem = document.problem.map(LogText.escaped)
    }

    private static func differences(_ earlier: EarlierDocument, _ plan: ClusterPlan) -> [String] {
        let settings = earlier.settings
        var differences: [String] = []
        func compare(_ name: String, _ earlier: String, _ now: String) {
            if earlier != now { differences.append("\(name) was \(earlier) and is \(now)") }
        }
        compare("the mode", "\"\(settings.mode)\"", "\"\(plan.mode)\"")
        compare("the number of nodes", "\(settings.nodes)", "\(plan.nodes)")
        compare("the load", loop(settings.rate), loop(plan.rate))
        compare("the share of gets", "\(settings.reads ?? 0) %", "\(plan.readPercent) %")
        compare("the size of values", "\(settings.valueSize) B", "\(plan.valueSize) B")
        let counts = earlier.allSeries.map(\.clients)
        if !Set(counts).isSuperset(of: plan.clients) {
            compare("the number of clients", listed(counts), listed(plan.clients))
        }
        return differences
    }

    private static func loop(_ rate: Int?) -> String {
        rate.map { "an open loop of \(grouped($0))/s" } ?? "a closed loop"
    }

    private static func listed(_ counts: [Int]) -> String {
        counts.map(grouped).joined(separator: ", ")
    }
}

/// The comparable parts of a ``ReportDocument``.
private struct EarlierDocument: Decodable {
    /// Present if there is one client count.
    let runs: [RunFigures]?
    /// Present if there are several client counts.
    let series: [Series]?
    let failovers: Failovers?
    let fdatasync: Double?
    let machine: MachineFacts?
    let problem: String?
    let settings: SettingsDocument

    enum CodingKeys: String, CodingKey {
        case runs, series, machine, problem, settings
        case failovers = "failover"
        case fdatasync = "fdatasync_us_p50"
    }

    var allSeries: [Series] {
        series ?? [Series(clients: settings.clients ?? 0, runs: runs ?? [])]
    }
}
