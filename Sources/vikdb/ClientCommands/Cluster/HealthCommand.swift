import ArgumentParser
import Glibc
import NIOCore
import VikClient
import VikCommandLine
import VikPlatform

/// `vikdb health`: checks whether nodes are ready for clients.
struct HealthCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "health", abstract: "Checks whether each endpoint is ready for clients.",
        discussion: """
            The exit status is 0 if all -endpoints are ready, and 4 otherwise. Each is checked once, unless -timeout \
            gives it time to become ready.

            Warnings go to standard error: a certificate that expires within 30 days, a failed integrity check (see \
            vikdb verify), and broken links between nodes. If the cluster checks access tokens, pass one to see the \
            links and the warnings of other members.
            """)

    @Flag(
        name: .both("links"),
        help: "Also fail unless all members can reach each other. Use it before restarting the next node.")
    var requiresLinks: Bool = false

    @Flag(
        name: .both("can-stop"),
        help: "Check only that the other members can do without the one node in -endpoints. For shutdown scripts.")
    var checksStop: Bool = false

    @OptionGroup var cluster: ClusterFlags

    private static let readinessInterval: Duration = .milliseconds(200)
    /// Longer, because a node logs each request that uses its root token.
    private static let linkInterval: Duration = .seconds(1)
    /// How far a member may be behind, and still take the place of another.
    private static let maxLag: Duration = .seconds(1)

    /// The response to `/readyz`.
    private struct Readiness {
        /// Which checks fail; nil if the node is ready.
        let failure: String?
        let isFromNode: Bool
    }

    /// The response to `/health`, which needs no token.
    private struct Health: Decodable {
        let warnings: [String]?
        let tokenMode: String?
    }

    func validate() throws {
        if checksStop, requiresLinks { throw ValidationError("give either -links or -can-stop") }
    }

    func run(_ db: VikClient) async throws {
        let deadline = ContinuousClock.now + (cluster.timeout ?? .zero)
        if checksStop { return try await requireMajorityOfOthers(db, until: deadline) }
        var areAllReady = true
        var surveyable: [APITarget] = []
        var printed: Set<String> = []
        for (target, node) in try cluster.clientOfEach() {
            let readiness = try await Self.poll(every: Self.readinessInterval, until: deadline) {
                await Self.readiness(of: node)
            } obstacle: {
                $0.failure
            }
            let verdict = readiness.failure.map { "\(Terminal.red("not ready")): \(LogText.escaped($0))" } ?? "ready"
            try StandardOutput.write(line: "\(target) \(verdict)")
            if readiness.failure != nil { areAllReady = false }
            guard readiness.isFromNode, let health = await Self.health(of: node) else { continue }
            for warning in health.warnings ?? [] { StandardError.warn("health", "\(target): \(warning)") }
            printed.formUnion(health.warnings ?? [])
            // Without a token, a request for the status would be logged as a denial.
            if let mode = health.tokenMode, mode == "off" || db.hasToken { surveyable.append(target) }
        }
        if requiresLinks {
            try await requireLinks(db, until: deadline, printed: printed)
        } else if !surveyable.isEmpty {
            let survey = await ClusterSurvey.take(db, at: surveyable, isBrief: true)
            for sentence in survey.links.warnings(except: printed) + survey.problems {
                StandardError.warn("health", sentence)
            }
        }
        if !areAllReady { throw CommandFailure("", status: ClusterStatus.unavailable) }
    }

    /// - Parameter printed: the warnings that the endpoints have reported themselves.
    private func requireLinks(_ db: VikClient, until deadline: ContinuousClock.Instant, printed: Set<String>)
        async throws
    {
        let survey = try await Self.poll(every: Self.linkInterval, until: deadline) {
            await ClusterSurvey.take(db)
        } obstacle: {
            $0.failure?.isDenial == true ? nil : $0.problems.first
        }
        for sentence in survey.links.warnings(except: printed) + survey.links.notes + survey.problems {
            StandardError.warn("health", sentence)
        }
        guard !survey.problems.isEmpty else { return }
        throw CommandFailure(
            "", status: survey.failure?.isDenial == true ? ClusterStatus.rejected : ClusterStatus.unavailable)
    }

    private func requireMajorityOfOthers(_ db: VikClient, until deadline: ContinuousClock.Instant) async throws {
        guard db.endpoints.count == 1 else {
            throw CommandFailure("-can-stop needs exactly one node in -endpoints", status: EX_USAGE)
        }
        var recentIndex: UInt64 = 0
        func obstacle(_ survey: ClusterSurvey) -> String? {
            guard let name = survey.reports.first?.nodeId, survey.links.isNeeded(name, recentIndex: recentIndex) else {
                return nil
            }
            let verdict = "without \(name), no majority is connected, healthy and up to date."
            return ([verdict] + survey.links.weaknesses(recentIndex: recentIndex) + survey.problems).joined(
                separator: " ")
        }
        let survey = try await Self.poll(every: Self.linkInterval, until: deadline) {
            recentIndex = await ClusterSurvey.take(db, isBrief: true).view?.commitIndex ?? recentIndex
            try? await Task.sleep(for: Self.maxLag)
            return await ClusterSurvey.take(db)
        } obstacle: {
            // With fewer voters, no wait can help.
            $0.links.voterCount >= 3 ? obstacle($0) : nil
        }
        if let failure = survey.failure { throw failure }
        // A damaged node may not start again.
        for warning in survey.links.warnings { StandardError.warn("health", warning) }
        if let reason = survey.reports[0].replication ? obstacle(survey) : "this node is standalone" {
            throw CommandFailure(reason, status: ClusterStatus.unavailable)
        }
        try StandardOutput.write(line: "\(db.endpoints[0]) can stop")
    }

    /// Repeats `check` until nothing is worth waiting for or the deadline has passed, and returns the last result.
    /// Meanwhile a terminal shows the obstacle.
    private static func poll<Outcome>(
        every interval: Duration, until deadline: ContinuousClock.Instant, _ check: () async -> Outcome,
        obstacle: (Outcome) -> String?
    ) async throws -> Outcome {
        var outcome = await check()
        guard obstacle(outcome) != nil, .now < deadline else { return outcome }
        while let reason = obstacle(outcome), .now < deadline {
            StandardError.writeProgress("waiting: \(LogText.escaped(reason))")
            try await Task.sleep(for: interval)
            outcome = await check()
        }
        StandardError.clearProgress()
        return outcome
    }

    private static func readiness(of node: VikClient) async -> Readiness {
        let response: APIResponse
        do {
            response = try await node.response(to: APIRequest(.get, "/readyz"))
        } catch {
            return Readiness(failure: (error as? VikError)?.message ?? "\(error)", isFromNode: false)
        }
        if response.status == 200 { return Readiness(failure: nil, isFromNode: true) }
        let text = String(buffer: response.body)
        let mark = "failed "
        let failed = text.split(separator: "\n").filter { $0.hasPrefix(mark) }.map { $0.dropFirst(mark.count) }
        guard failed.isEmpty else { return Readiness(failure: failed.joined(separator: "; "), isFromNode: true) }
        return Readiness(failure: VikError(response, toWrite: false).messageWithFlags, isFromNode: false)
    }

    private static func health(of node: VikClient) async -> Health? {
        try? await node.response(to: APIRequest(.get, "/health")).body.decoded(as: Health.self)
    }
}
