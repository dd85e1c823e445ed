import Glibc
import Testing
import VikTestSupport

/// Checks that the history is linearizable, and saves it under /tmp if it is not.
func judge(_ history: History) throws {
    let ok = history.operations.count { $0.outcome == .ok }
    let unknown = history.operations.count { $0.outcome == .unknown }
    print("history: \(history.operations.count) operations, \(ok) ok, \(unknown) of unknown outcome")
    #expect(ok > History.minSuccesses, "a history of failures proves nothing")
    let verdict = LinearizabilityChecker.check(history)
    if verdict != .linearizable {
        let path = "/tmp/vikdb-history-\(getpid())-\(UInt32.random(in: 0...UInt32.max)).jsonl"
        TextFile.write(try history.jsonLines(), to: path)
        Issue.record("\(verdict); the history is in \(path)")
    }
}

extension History {
    /// A history must have more successful operations than this, or it is linearizable for lack of evidence.
    static let minSuccesses: Int = 200

    private var writes: [HistoryOperation] { operations.filter { $0.kind != .get } }

    /// The longest gap in seconds between consecutive acknowledged writes, or between the last of them and the last
    /// attempt.
    var longestWriteGap: Double {
        let acknowledged = writes.filter { $0.outcome == .ok }.compactMap(\.return).sorted()
        guard let first = acknowledged.first else { return .infinity }
        var times = acknowledged
        if let lastTry = writes.map(\.call).max(), lastTry > times.last ?? first { times.append(lastTry) }
        return zip(times, times.dropFirst()).map { Double($1 - $0) / 1e9 }.max() ?? .infinity
    }

    /// A summary of the failed operations.
    var failures: String {
        let rejected = writes.count { $0.outcome == .notApplied }
        let unknown = writes.count { $0.outcome == .unknown }
        let reads = operations.count { $0.kind == .get && $0.outcome != .ok }
        return "\(rejected) writes refused, \(unknown) of unknown outcome, \(reads) reads not answered"
    }

    /// The duration of the slowest successful read, in seconds.
    var slowestRead: Double {
        let reads = operations.filter { $0.kind == .get && $0.outcome == .ok }
        return reads.compactMap { read in read.return.map { Double($0 - read.call) / 1e9 } }.max() ?? 0
    }

    /// Writes that were not acknowledged.
    var failedWrites: Int { writes.count { $0.outcome != .ok } }
}

/// Converts seconds to whole milliseconds for printing.
func milliseconds(_ seconds: Double) -> Int {
    Int((seconds * 1_000).rounded())
}
