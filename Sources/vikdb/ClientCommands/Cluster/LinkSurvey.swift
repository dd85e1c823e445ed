import VikClient

/// The state of the links between all nodes, at one moment. It also works before the first election.
///
/// Sentences contain text from the nodes, so print them with `LogText.escaped`.
struct LinkSurvey: Sendable {
    /// Empty if nothing is known to be wrong.
    let problems: [String]
    /// What could not be checked, such as the links between nodes of an earlier version.
    let notes: [String]
    /// What nodes say about themselves, such as that a certificate expires soon.
    let warnings: [String]
    /// Whether every member has reported, and every link is up.
    let isComplete: Bool
    /// Whether a node knows a leader, or is running without having reported.
    let mayHaveLeader: Bool
    /// Set if no endpoint gave its status. A denial takes precedence.
    let failure: VikError?

    private typealias Response = NodeReport.Response

    /// In a brief survey, how long other endpoints get once one has reported. Their reports can also be relayed.
    private static let endpointMargin: Duration = .milliseconds(250)
    /// In a brief survey, how much longer a relayed report may take than the direct ones took.
    private static let relayMargin: Duration = .seconds(1)

    /// Requests the status of every endpoint, and through them that of the other members. Each request is sent once,
    /// so this takes a few seconds at most.
    ///
    /// - Parameters:
    ///   - endpoints: some of the client's; nil for all.
    ///   - isBrief: for a command that only adds warnings, which a dead or frozen node must not hold up for long.
    static func take(_ db: VikClient, at endpoints: [APITarget]? = nil, isBrief: Bool = false) async -> LinkSurvey {
        let start = ContinuousClock.now
        let requests = (endpoints ?? db.endpoints).map { ($0, "/cluster/status") }
        let responses = await fetch(requests, db, afterFirstReport: isBrief ? endpointMargin : nil)
        let direct = reportsOfFirstCluster(in: responses)
        guard !direct.isEmpty else { return LinkSurvey(failed: responses) }
        let relays = LinkMap(direct.map(\.1)).relays.compactMap { target, relay -> (APITarget, String)? in
            direct.first { $0.1.nodeId == relay }.map { ($0.0, ClusterAnswer.Member.path(of: target) + "/status") }
        }
        let limit: Duration? = isBrief ? start.duration(to: .now) + relayMargin : nil
        let relayed = await fetch(relays, db, within: limit).compactMap { try? $0.result.get() }
        return LinkSurvey(LinkMap(direct.map(\.1) + relayed), mismatch: NodeReport.clusterMismatch(among: responses))
    }

    /// Two clusters may use the same names, so their reports must not share a map.
    private static func reportsOfFirstCluster(in responses: [Response]) -> [(APITarget, NodeReport)] {
        let reports = responses.compactMap { response in (try? response.result.get()).map { (response.endpoint, $0) } }
        let clusters = reports.map(\.1).filter(\.replication).compactMap(\.cluster)
        guard let cluster = clusters.first else { return reports }
        return reports.filter { _, report in report.cluster == nil || report.cluster == cluster }
    }

    private init(_ map: LinkMap, mismatch: String?) {
        problems = (mismatch.map { [$0] } ?? []) + map.problems
        notes = map.notes
        warnings = map.warnings
        isComplete = map.isComplete && mismatch == nil
        mayHaveLeader = map.mayHaveLeader
        failure = nil
    }

    private init(failed responses: [Response]) {
        let errors = responses.compactMap { response -> VikError? in
            if case .failure(let error) = response.result { error } else { nil }
        }
        let denial = errors.first(where: \.isDenial)
        problems = (denial.map { [$0] } ?? errors).map { "cannot check the links: \($0.messageWithFlags)" }
        notes = []
        warnings = []
        isComplete = false
        mayHaveLeader = false
        failure = denial ?? errors.first
    }

    /// Sends the requests concurrently, and returns the responses that arrive in time, in the same order.
    ///
    /// - Parameters:
    ///   - limit: how long to wait for all of them.
    ///   - margin: how long to wait for the rest after the first report, in addition to the time that it took.
    private static func fetch(
        _ requests: [(APITarget, String)], _ db: VikClient, within limit: Duration? = nil,
        afterFirstReport margin: Duration? = nil
    ) async -> [Response] {
        let start = ContinuousClock.now
        return await withTaskGroup(of: (Int, Response)?.self) { group in
            for (position, (endpoint, path)) in requests.enumerated() {
                group.addTask { (position, await db.report(at: path, from: endpoint)) }
            }
            if let limit { group.addTask { await timeout(after: limit) } }
            var responses: [(Int, Response)] = []
            while responses.count < requests.count, case (let position, let response)?? = await group.next() {
                responses.append((position, response))
                guard let margin, case .success = response.result else { continue }
                // Only the first of these timers matters.
                let wait = start.duration(to: .now) + margin
                group.addTask { await timeout(after: wait) }
            }
            group.cancelAll()
            return responses.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }

    /// Stands for the responses that have not arrived after `duration`.
    private static func timeout(after duration: Duration) async -> (Int, Response)? {
        try? await Task.sleep(for: duration)
        return nil
    }
}
