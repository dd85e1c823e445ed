import VikClient

/// What the nodes of a cluster reported at one moment, and what follows from that. It does no I/O, and also works
/// before the first election.
///
/// Sentences contain text from the nodes, so print them with `LogText.escaped`.
package struct ClusterSurvey: Sendable {
    package typealias Response = (endpoint: APITarget, result: Result<NodeReport, VikError>)

    package let responses: [Response]
    /// Those of the first endpoint's cluster, direct or relayed. Two clusters may use the same names.
    package let reports: [NodeReport]
    package let links: LinkMap

    package init(_ responses: [Response], relayed: [NodeReport] = []) {
        self.responses = responses
        reports = Self.ofFirstCluster(responses).map(\.report) + relayed
        links = LinkMap(reports)
    }

    /// The report of the leader with the highest term.
    package var leader: NodeReport? { reports.filter { $0.isLeader == true }.max { $0.term ?? 0 < $1.term ?? 0 } }

    /// The best informed report. That of a node without data would look as if the cluster had lost everything.
    package var view: NodeReport? {
        let newest = reports.filter { !$0.isEmpty }.max { $0.commitIndex ?? 0 < $1.commitIndex ?? 0 }
        return leader ?? reports.first { $0.leaderId != nil } ?? newest ?? reports.first
    }

    /// Set if no endpoint gave its status. A denial takes precedence.
    package var failure: VikError? {
        guard reports.isEmpty else { return nil }
        return errors.first(where: \.error.isDenial)?.error ?? errors.first?.error
    }

    package var hasDenial: Bool { errors.contains(where: \.error.isDenial) }

    /// Empty if nothing is known to be wrong.
    package var problems: [String] {
        guard let failure else { return (mismatch.map { [$0] } ?? []) + links.problems }
        let causes = failure.isDenial ? [failure] : errors.map(\.error)
        return causes.map { "cannot check the links: \($0.messageWithFlags)" }
    }

    /// A sentence that names two endpoints which seem to belong to different clusters; nil if there are none.
    package var mismatch: String? {
        if let conflict { return conflict }
        guard let granting = Self.direct(responses).first(where: { $0.report.cluster != nil }),
            let denying = errors.first(where: { $0.error.code == .unauthorized })
        else { return nil }
        return
            "\(denying.endpoint) denies the access that \(granting.endpoint) grants. It may belong to another cluster, "
            + "be behind, or have another root token."
    }

    /// The same, from the reports alone.
    package var conflict: String? {
        let direct = Self.direct(responses)
        let known = direct.filter { $0.report.cluster != nil }
        if let other = known.first(where: { $0.report.cluster != known[0].report.cluster }) {
            let names = [known[0], other].map { "\($0.endpoint)" + ($0.report.replication ? "" : " (standalone)") }
            return "\(names[0]) and \(names[1]) belong to different clusters, each with its own data. Check the "
                + "addresses, and each node's -node-id and -cluster; see docs/disaster-recovery.md."
        }
        return nil
    }

    private var errors: [(endpoint: APITarget, error: VikError)] {
        responses.compactMap { if case .failure(let error) = $0.result { ($0.endpoint, error) } else { nil } }
    }

    private static func direct(_ responses: [Response]) -> [(endpoint: APITarget, report: NodeReport)] {
        responses.compactMap { if case .success(let report) = $0.result { ($0.endpoint, report) } else { nil } }
    }

    static func ofFirstCluster(_ responses: [Response]) -> [(endpoint: APITarget, report: NodeReport)] {
        let direct = direct(responses)
        guard let cluster = direct.map(\.report).filter(\.replication).compactMap(\.cluster).first else {
            return direct
        }
        return direct.filter { $0.report.cluster == nil || $0.report.cluster == cluster }
    }
}
