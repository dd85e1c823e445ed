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

    private typealias Response = (endpoint: APITarget, result: Result<NodeReport, VikError>)

    /// Requests the status of every endpoint, and through them that of the other members. Each request is sent once,
    /// so this takes a few seconds at most.
    ///
    /// - Parameter endpoints: some of the client's; nil for all.
    static func take(_ db: VikClient, at endpoints: [APITarget]? = nil) async -> LinkSurvey {
        let responses = await fetch((endpoints ?? db.endpoints).map { ($0, "/cluster/status") }, db)
        let direct = responses.compactMap { response in (try? response.result.get()).map { (response.endpoint, $0) } }
        guard !direct.isEmpty else { return LinkSurvey(failed: responses) }
        let relays = LinkMap(direct.map(\.1)).relays.compactMap { target, relay -> (APITarget, String)? in
            direct.first { $0.1.nodeId == relay }.map { ($0.0, ClusterAnswer.Member.path(of: target) + "/status") }
        }
        let relayed = await fetch(relays, db).compactMap { try? $0.result.get() }
        return LinkSurvey(LinkMap(direct.map(\.1) + relayed))
    }

    private init(_ map: LinkMap) {
        problems = map.problems
        notes = map.notes
        warnings = map.warnings
        isComplete = map.isComplete
        mayHaveLeader = map.mayHaveLeader
        failure = nil
    }

    private init(failed responses: [Response]) {
        let errors = responses.compactMap { response -> VikError? in
            if case .failure(let error) = response.result { error } else { nil }
        }
        let denial = errors.first(where: \.isDenial)
        problems = (denial.map { [$0] } ?? errors).map { "cannot check the links: \($0.message)" }
        notes = []
        warnings = []
        isComplete = false
        mayHaveLeader = false
        failure = denial ?? errors.first
    }

    /// Sends the requests concurrently, and returns the responses in the same order.
    private static func fetch(_ requests: [(APITarget, String)], _ db: VikClient) async -> [Response] {
        await withTaskGroup(of: (Int, Response).self) { group in
            for (position, (endpoint, path)) in requests.enumerated() {
                group.addTask { (position, (endpoint, await fetch(path, from: endpoint, db))) }
            }
            var responses: [(Int, Response)] = []
            for await response in group { responses.append(response) }
            return responses.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }

    private static func fetch(
        _ path: String, from endpoint: APITarget, _ db: VikClient
    ) async -> Result<NodeReport, VikError> {
        do {
            return .success(try await db.send(APIRequest(.get, path), to: endpoint, for: NodeReport.self))
        } catch {
            return .failure(error)
        }
    }
}
