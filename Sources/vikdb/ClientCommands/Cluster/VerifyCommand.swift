import ArgumentParser
import NIOCore
import VikClient
import VikCommandLine
import VikPlatform

/// `vikdb verify`: has all members check their copies now, and waits for the result.
struct VerifyCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Checks the files of all running members, and compares their data.",
        discussion: """
            Each member hashes its data as of one version, and reads its files again, while writes go on. Nothing is \
            stopped, repaired or removed. The cluster runs the same integrity check by itself once a day \
            (-check-every), but more slowly. To check the files of a stopped node, use vikdb check.

            The exit status is 0 if all files are intact and all members agree, 1 if a file is damaged or their data \
            differs, and 4 if something could not be checked. With -output json, the command prints the node's \
            response to GET /cluster/check.

            \(accessHelp)
            """)

    @OptionGroup var format: JSONFlags

    @OptionGroup var cluster: ClusterFlags

    private static let name: String = "verify"
    private static let findingStatus: Int32 = 1
    /// A node logs each request that uses its root token, so long checks are polled less often.
    private static let pollIntervals: ClosedRange<Duration> = .milliseconds(20) ... .seconds(2)

    private struct Started: Decodable {
        let version: UInt64
    }

    func run(_ db: VikClient) async throws {
        let (overview, response) = try await result(from: try await start(db), db)
        StandardError.clearProgress()
        try StandardOutput.write(line: format.isJSON ? response.jsonLine : overview.table.text)
        for sentence in overview.details { StandardError.warn(Self.name, sentence) }
        if overview.result == "passed" { return }
        guard overview.result == "failed" else {
            throw CommandFailure(
                "nothing was found, but the check is incomplete; run it again", status: ClusterStatus.unavailable)
        }
        throw CommandFailure("\(overview.summary). \(overview.advice)", status: Self.findingStatus)
    }

    /// - Returns: the version at which the members check.
    private func start(_ db: VikClient) async throws -> UInt64 {
        var request = APIRequest(.post, CheckOverview.path)
        // A second check only replaces the first.
        request.mayRepeat = true
        do {
            return try await db.send(request, for: Started.self).version
        } catch let error as VikError where error.code == .conflict || error.outcome == .unknown {
            throw CommandFailure(error.messageWithFlags, status: ClusterStatus.unavailable)
        }
    }

    /// Waits for the check at `version`, or a newer one that has replaced it.
    private func result(from version: UInt64, _ db: VikClient) async throws -> (CheckOverview, ByteBuffer) {
        var interval = Self.pollIntervals.lowerBound
        var deadline = ContinuousClock.now + patience
        while true {
            try await Task.sleep(for: interval)
            interval = min(interval * 5 / 4, Self.pollIntervals.upperBound)
            let response = try await db.send(APIRequest(.get, CheckOverview.path))
            guard let overview = response.decoded(as: CheckOverview.self) else {
                throw CommandFailure("the response is not from a VikDB node", status: ClusterStatus.unavailable)
            }
            if overview.version >= version {
                guard overview.isRunning else { return (overview, response) }
                let progress = overview.members.map { "\(LogText.escaped($0.nodeId)) \($0.percent)%" }
                StandardError.writeProgress("checking: " + progress.joined(separator: ", "))
                deadline = .now + patience
            } else if .now >= deadline {
                throw CommandFailure(
                    "the node is too far behind to follow the check, as its /readyz says; try another",
                    status: ClusterStatus.unavailable)
            }
        }
    }

    /// How long the contacted node may take to reach the check's version.
    private var patience: Duration { max(cluster.timeout ?? .zero, .seconds(10)) }
}
