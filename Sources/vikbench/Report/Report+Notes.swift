import NIOCore

/// A sentence below the figures.
struct ReportNote {
    let text: String
    /// Whether the figures mislead a reader who skips it.
    var isWarning: Bool = true
}

extension Report {
    /// No disk is this fast, but a file system in memory is.
    private static let implausibleSyncTime: TimeAmount = .microseconds(5)

    /// Caveats, and last the verdict.
    var notes: [ReportNote] {
        let warnings = [diskWarning, rateWarning, failedPuts, abandonedOperations, wrongGets] + readBackWarnings
        let causes = failures.total == 0 ? "" : "; \(failures.text)"
        let last = ReportNote(text: verdict + causes, isWarning: !isVerified || failures.total > 0)
        let remarks = [uncheckedRemark].compactMap { $0.map { ReportNote(text: $0, isWarning: false) } }
        return remarks + warnings.compactMap { $0.map { ReportNote(text: $0) } } + [last]
    }

    /// Why the benchmark is not verified; nil if it is.
    var problem: String? {
        let hasWrongValues = wrongValues.count > 0 || readBacks.contains { $0.wrongValues.count > 0 }
        let faults = [hasWrongValues ? "the cluster returned wrong values" : nil, earlyEnd].compactMap(\.self)
        guard faults.isEmpty else { return faults.joined(separator: "; ") }
        let unchecked = readBacks.count { !$0.isRight }
        return unchecked == 0 ? nil : "\(unchecked) of \(counted(plan.nodes, "node")) could not be checked"
    }

    private var earlyEnd: String? {
        let finished = "\(runs.count { $0.stopReason == nil }) of \(counted(plan.runs * plan.clients.count, "run"))"
        switch ending {
        case .interrupted: return "interrupted after \(finished)"
        case .failed(let reason): return runs.isEmpty ? reason : "stopped after \(finished): \(reason)"
        case .completed: return nil
        }
    }

    private var verdict: String {
        guard let problem else { return "verified: \(evidence)" }
        let isRightSoFar = readBacks.count(where: \.isRight) == plan.nodes && wrongValues.count == 0
        return "NOT VERIFIED: \(problem)" + (isRightSoFar ? "; \(evidence)" : "")
    }

    private var evidence: String {
        // Several addresses may lead to one node, as aliases or through a proxy.
        let sources = plan.target == nil ? "nodes" : "addresses"
        let nodes = plan.nodes == 1 ? "the node" : "each of \(plan.nodes) \(sources)"
        let gets = runs.reduce(0) { $0 + ($1.gets?.served ?? 0) }
        return "all \(grouped(verifiedKeys)) acknowledged keys read back correctly from \(nodes)"
            + (gets == 0 ? "" : ", and all \(grouped(gets)) gets were correct")
    }

    private var uncheckedRemark: String? {
        guard uncheckedPuts > 0 else { return nil }
        return "overwritten unchecked: \(counted(uncheckedPuts, "put")); --verify-all checks every one"
    }

    private var diskWarning: String? {
        guard let fdatasyncTime, fdatasyncTime < Self.implausibleSyncTime else { return nil }
        return "fdatasync is too fast for a real disk: choose another directory with --dir"
    }

    /// Nil unless a run fell short of `--rate`.
    var rateWarning: String? {
        let unbroken = runs.filter { $0.stopReason == nil || $0.isInterrupted }
        let slowest = unbroken.min { $0.operationsPerSecond < $1.operationsPerSecond }
        return slowest.flatMap(plan.shortfall).map { "warning: \(runs.count == 1 ? "the" : "the slowest") run \($0)" }
    }

    private var failedPuts: String? {
        let notApplied = runs.reduce(0) { $0 + $1.notApplied }
        let unknown = runs.reduce(0) { $0 + $1.unknown }
        guard notApplied + unknown > 0 else { return nil }
        let reason = runs.compactMap(\.firstFailure).first.map { " (first: \($0))" } ?? ""
        return "failed puts: \(counted(notApplied, "attempt")) not applied, \(grouped(unknown)) unknown\(reason)"
    }

    private var abandonedOperations: String? {
        let abandoned = runs.reduce(0) { $0 + ($1.abandoned ?? 0) }
        guard abandoned > 0 else { return nil }
        return "warning: the latencies leave out \(counted(abandoned, plan.unit)) that never started or never succeeded"
    }

    private var wrongGets: String? {
        wrongValues.first.map { "WRONG: \(counted(wrongValues.count, "get")) returned a wrong value (first: \($0))" }
    }

    private var readBackWarnings: [String?] {
        readBacks.enumerated().flatMap { node, readBack -> [String?] in
            let name = plan.name(ofNode: node)
            let wrong = readBack.wrongValues.first.map { first in
                "WRONG at \(name): \(grouped(readBack.wrongValues.count)) of \(grouped(readBack.keys)) acknowledged "
                    + "keys (first: \(first))"
            }
            let rest = readBack.checked == 0 ? "" : " beyond \(grouped(readBack.checked)) keys"
            let unchecked = "\(name) could not be checked\(rest): \(readBack.obstacle ?? "no response")"
            return [wrong, readBack.checked < readBack.keys ? unchecked : nil]
        }
    }
}
