import VikClient

extension ClusterSurvey {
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
    package static func take(_ db: VikClient, at endpoints: [APITarget]? = nil, isBrief: Bool = false) async
        -> ClusterSurvey
    {
        let start = ContinuousClock.now
        let requests = (endpoints ?? db.endpoints).map { ($0, "/cluster/status") }
        let responses = await fetch(requests, db, afterFirstReport: isBrief ? endpointMargin : nil)
        let direct = ofFirstCluster(responses)
        let relays = LinkMap(direct.map(\.report)).relays.compactMap { target, relay -> (APITarget, String)? in
            direct.first { $0.report.nodeId == relay }.map {
                ($0.endpoint, NodeReport.Member.path(of: target) + "/status")
            }
        }
        let limit: Duration? = isBrief ? start.duration(to: .now) + relayMargin : nil
        let relayed = await fetch(relays, db, within: limit).compactMap { try? $0.result.get() }
        return ClusterSurvey(responses, relayed: relayed)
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

extension APIRequest {
    /// A request for a member's own report. It is not retried if the member does not respond.
    package static func about(_ member: NodeReport.Member, _ what: String) -> APIRequest {
        var request = APIRequest(.get, member.path + what)
        request.isPatient = false
        return request
    }
}

extension VikClient {
    /// The status of whichever node responds within the timeout.
    package func anyReport() async throws -> NodeReport {
        try await send(APIRequest(.get, "/cluster/status"), for: NodeReport.self)
    }

    /// The cluster as its leader sees it or, if the leader does not respond, as the best informed node does.
    package func clusterStatus() async throws -> NodeReport {
        let own = try await anyReport()
        guard own.isLeader == false else { return own }
        guard let leader = own.members?.first(where: \.leads) else {
            // This node may be partitioned or not yet a member.
            moveOn()
            return await ClusterSurvey.take(self, isBrief: true).view ?? own
        }
        return (try? await send(.about(leader, "/status"), for: NodeReport.self)) ?? own
    }

    fileprivate func report(at path: String, from endpoint: APITarget) async -> ClusterSurvey.Response {
        do {
            return (endpoint, .success(try await send(APIRequest(.get, path), to: endpoint, for: NodeReport.self)))
        } catch {
            return (endpoint, .failure(error))
        }
    }
}
