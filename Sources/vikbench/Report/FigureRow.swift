/// One line of a table of figures.
struct FigureRow: Sendable {
    let name: String
    let decimals: Int
    /// Nil if the run does not have it.
    let value: @Sendable (RunFigures) -> Double?

    private init(_ name: String, _ decimals: Int, _ value: @escaping @Sendable (RunFigures) -> Double?) {
        self.name = name
        self.decimals = decimals
        self.value = value
    }

    func text(_ value: Double) -> String { decimal(value, decimals) }

    /// All rows, in display order.
    static let all: [FigureRow] = results + details

    /// What clients see: rates and latencies.
    static let results: [FigureRow] =
        [
            FigureRow("commits/s", 0) { $0.commitsPerSecond },
            FigureRow("latency mean, us", 0) { $0.latency.mean },
            FigureRow("latency p50, us", 0) { $0.latency.p50 },
            FigureRow("latency p90, us", 0) { $0.latency.p90 },
            FigureRow("latency p99, us", 0) { $0.latency.p99 },
            FigureRow("latency p99.9, us", 0) { $0.latency.p999 },
            FigureRow("latency max, us", 0) { $0.latency.max },
            FigureRow("gets/s", 0) { $0.gets?.perSecond },
            FigureRow("get latency mean, us", 0) { $0.gets?.latency.mean },
            FigureRow("get latency p50, us", 0) { $0.gets?.latency.p50 },
            FigureRow("get latency p90, us", 0) { $0.gets?.latency.p90 },
            FigureRow("get latency p99, us", 0) { $0.gets?.latency.p99 },
            FigureRow("get latency p99.9, us", 0) { $0.gets?.latency.p999 },
            FigureRow("get latency max, us", 0) { $0.gets?.latency.max },
        ]

    /// What explains the results: where the time went, and what a commit cost.
    static let details: [FigureRow] =
        [FigureRow("time at the leader, mean, us", 0) { $0.leaderTime }]
        + Stage.allCases.map { stage in
            FigureRow("  \(stage), % of it", 1) { $0.share(of: stage).map { $0 * 100 } }
        }
        + [
            FigureRow("entries per fdatasync at the leader", 1) { $0.entriesPerFdatasync },
            FigureRow("bytes on the wire per commit, all nodes", 0) { $0.wireBytesPerCommit },
            FigureRow("CPU us per commit, whole process", 1) { $0.cpuPerCommit },
            FigureRow("CPU us per commit, all nodes", 1) { $0.nodeCPUPerCommit },
            FigureRow("CPU us per commit, client thread alone", 1) { $0.clientCPUPerCommit },
            FigureRow("elapsed time, s", 1) { $0.elapsedSeconds },
        ]
}

extension RunFigures {
    /// The sum of all stages, in microseconds.
    var leaderTime: Double? { leaderStages?.values.reduce(0, +) }

    func share(of stage: Stage) -> Double? {
        guard let leaderTime, leaderTime > 0 else { return nil }
        return leaderStages?[stage].map { $0 / leaderTime }
    }
}

func decimal(_ value: Double, _ decimals: Int) -> String {
    guard decimals > 0 else { return grouped(Int(value.rounded())) }
    let tenths = Int((value * 10).rounded())
    return "\(grouped(tenths / 10)).\(tenths % 10)"
}

func clientsText(_ count: Int) -> String { counted(count, "client") }
