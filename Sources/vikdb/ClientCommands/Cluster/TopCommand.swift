import ArgumentParser
import Glibc
import NIOCore
import VikClient
import VikCommandLine
import VikPlatform

/// `vikdb top`: shows live statistics for each member.
struct TopCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "top", abstract: "Shows live statistics for each member.",
        discussion: """
            WRITES/S counts the writes committed at the leader, and READS/S the reads at each member. The P50 and P99 \
            columns after them are their median and 99th-percentile latencies.

            Press Ctrl-C to quit. A narrow terminal shows fewer columns. If standard output is not a terminal, the \
            command prints one table and exits.
            """)

    @Option(
        name: .both("interval"), help: .value("time", "Refresh interval. From 1s to 1h.", default: "1s"),
        transform: FlagValues.duration(.seconds(1) ... .seconds(3_600)))
    var interval: Duration = .seconds(1)

    @OptionGroup var cluster: ClusterFlags

    private static let columns = [
        TextTable.Column(title: "MEMBER"), .init(title: "ROLE", width: 8), .init(title: "LAG", width: 7),
        .init(title: "WRITES/S"), .init(title: "P50", width: 7, expendability: 6),
        .init(title: "P99", width: 7, expendability: 2), .init(title: "READS/S", expendability: 1),
        .init(title: "P99", width: 7, expendability: 5), .init(title: "FSYNC P99", expendability: 3),
        .init(title: "LOG", width: 9, expendability: 7), .init(title: "DISK FREE", expendability: 4),
    ]
    /// The maximum number of samples in the sparkline.
    private static let longestCurve = 200

    func run(_ db: VikClient) async throws {
        var samples: [String: MetricsSample] = [:]
        var curve: [Double] = []
        var isFirst = true
        while true {
            guard let status = try await status(db) else { continue }
            guard let members = status.members else {
                throw CommandFailure("a standalone node has no members", status: ClusterStatus.rejected)
            }
            var table = TextTable(Self.columns)
            for member in members.sorted() {
                let earlier = samples[member.nodeId]
                samples[member.nodeId] = try await Self.sample(of: member, db)
                table.append(Self.row(of: member, in: status, samples[member.nodeId], since: earlier))
                if member.leads, let now = samples[member.nodeId], let earlier {
                    curve.append(now.rate(of: "vikdb_commit_latency_seconds_count", since: earlier) ?? 0)
                    curve = curve.suffix(Self.longestCurve)
                }
            }
            // Rates need two samples.
            if !isFirst || Terminal.isInteractive {
                try StandardOutput.write(line: Self.screen(status, curve, table))
                if !Terminal.isInteractive { return }
            }
            isFirst = false
            try await Task.sleep(for: interval)
        }
    }

    /// On a terminal, pauses and returns nil if no node responds, so that the display resumes when one does.
    private func status(_ db: VikClient) async throws -> NodeReport? {
        do {
            return try await db.clusterStatus()
        } catch {
            guard Terminal.isInteractive, (error as any Error as? VikError)?.isDenial != true else { throw error }
            let reason = LogText.escaped(CommandFailure(error).sentence)
            try StandardOutput.write(line: Self.cleared("no node responds: \(reason)"))
            try await Task.sleep(for: interval)
            return nil
        }
    }

    /// A summary line followed by the table. On a terminal it is cropped to the window, because wrapping or scrolling
    /// would leave parts of earlier frames behind.
    private static func screen(_ status: NodeReport, _ curve: [Double], _ table: TextTable) -> String {
        let size = Terminal.size(of: STDOUT_FILENO)
        let line = "term \(status.term ?? 0)  committed \(status.commitIndex ?? 0)  "
        let room = min(size.map { $0.columns - line.count } ?? 60, longestCurve)
        let lines =
            [Terminal.cut(line + text(of: curve.suffix(max(room, 0))), to: size?.columns ?? .max)]
            + table.lines(within: size?.columns ?? .max)
        // The last row is for the cursor.
        return cleared(lines.prefix(size.map { max($0.rows - 1, 1) } ?? .max).joined(separator: "\n"))
    }

    /// Adds escape codes that draw `text` over the current screen and erase the rest of each line, which avoids
    /// flicker.
    private static func cleared(_ text: String) -> String {
        Terminal.isInteractive ? "\u{1B}[H" + text.replacing("\n", with: "\u{1B}[K\n") + "\u{1B}[K\u{1B}[J" : text
    }

    /// Nil if the member is unreachable.
    private static func sample(of member: NodeReport.Member, _ db: VikClient) async throws -> MetricsSample? {
        do {
            return MetricsSample(String(buffer: try await db.send(.about(member, "/metrics"))))
        } catch {
            guard (error as any Error as? VikError)?.isDenial == true else { return nil }
            throw error
        }
    }

    private static func row(
        of member: NodeReport.Member, in status: NodeReport, _ now: MetricsSample?,
        since earlier: MetricsSample?
    ) -> [String] {
        let lag = status.lag(of: member, isHalted: now?["vikdb_halted"] == 1)
        let known = [status.name(of: member), status.role(of: member), lag]
        guard let now else { return known + [Terminal.red(status.isRunning(member) ? "no metrics" : "not responding")] }
        func rate(_ metric: String) -> String {
            earlier.flatMap { now.rate(of: metric + "_count", since: $0) }.map { "\(Int($0.rounded()))" } ?? ""
        }
        func quantile(_ part: Double, _ metric: String) -> String {
            earlier.flatMap { now.quantile(part, of: metric, since: $0) }.map(Self.time) ?? ""
        }
        let writes = "vikdb_commit_latency_seconds"
        let reads = "vikdb_read_latency_seconds"
        return known + [
            member.leads ? rate(writes) : "", quantile(0.5, writes), quantile(0.99, writes),
            rate(reads), quantile(0.99, reads), quantile(0.99, "vikdb_log_sync_seconds"),
            now["vikdb_log_size_bytes"].map(Self.bytes) ?? "",
            now["vikdb_disk_full"] == 1 ? Terminal.red("full") : now["vikdb_disk_free_bytes"].map(Self.bytes) ?? "",
        ]
    }

    private static func time(_ seconds: Double) -> String {
        switch seconds {
        case ..<0.01: "\((seconds * 1e5).rounded() / 100) ms"
        case ..<1: "\(Int(seconds * 1e3)) ms"
        default: "\((seconds * 10).rounded() / 10) s"
        }
    }

    private static func bytes(_ count: Double) -> String {
        for (unit, size) in [("GiB", 1073741824.0), ("MiB", 1048576.0)] where count >= size {
            return "\((count / size * 10).rounded() / 10) \(unit)"
        }
        return "\(Int(count / 1_024)) KiB"
    }

    /// Renders the recent write rates as a sparkline.
    private static func text(of curve: ArraySlice<Double>) -> String {
        let highest = max(curve.max() ?? 0, 1)
        let blocks = Array("▁▂▃▄▅▆▇█")
        return String(curve.map { blocks[min(Int($0 / highest * Double(blocks.count)), blocks.count - 1)] })
    }
}
