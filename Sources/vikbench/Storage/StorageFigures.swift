import Glibc
import Histogram
import NIOCore
import VikDB

/// The counters of one workload's threads.
struct StorageCounts: Sendable {
    var start = MonotonicClock.now
    var end: MonotonicInstant = .distantPast
    /// The sum of the threads' own times.
    private(set) var threadTime: TimeAmount = .zero
    var operations = 0
    var found = 0
    /// Bytes of keys and values that were written or read.
    var bytes = 0
    /// Bytes of deleted keys, kept apart because db_bench leaves them out of its MB/s.
    var deletedKeyBytes = 0
    /// Latencies in nanoseconds; empty if the plan does not measure them.
    var latency: Latencies

    init(hasLatencies: Bool) {
        latency = Latencies(highestTrackableValue: hasLatencies ? 600_000_000_000 : 2)
    }

    /// Adds up the counts of all threads of a workload.
    init(_ threads: [StorageCounts]) {
        self = threads[0]
        threadTime = threads.reduce(.zero) { $0 + ($1.end - $1.start) }
        for thread in threads.dropFirst() {
            start = min(start, thread.start)
            end = max(end, thread.end)
            operations += thread.operations
            found += thread.found
            bytes += thread.bytes
            deletedKeyBytes += thread.deletedKeyBytes
            latency.add(thread.latency)
        }
    }
}

/// The figures of one workload, with their names in the JSON report.
struct StorageFigures: Sendable, Encodable {
    struct Latency: Sendable, Encodable {
        var p50: Double
        var p99: Double
        var p999: Double
        var max: Double
    }

    /// How long writers slept because flushes and merges were behind, in seconds.
    struct Held: Sendable, Encodable {
        var slowed: Double
        var stalled: Double

        init(slowed: TimeAmount, stalled: TimeAmount) {
            self.slowed = slowed.inSeconds
            self.stalled = stalled.inSeconds
        }
    }

    /// Bytes of the log and of the tables, each divided by the bytes of keys and values.
    struct Amplification: Sendable, Encodable {
        var log: Double
        var tables: Double
        var total: Double

        init(_ bytes: (log: Int, tables: Int), by userBytes: Int) {
            let userBytes = Double(Swift.max(userBytes, 1))
            log = rounded(Double(bytes.log) / userBytes)
            tables = rounded(Double(bytes.tables) / userBytes)
            total = rounded(Double(bytes.log + bytes.tables) / userBytes)
        }

        var text: String { formatted("times the data: %.2f (log %.2f, tables %.2f)", total, log, tables) }
    }

    var workload: StorageWorkload
    var microsPerOperation: Double
    var operationsPerSecond: Double
    var seconds: Double
    var operations: Int
    var megabytesPerSecond: Double
    /// How many searches found their key; nil for other workloads.
    var found: Int?
    /// The number of keys that fillsync chose from; nil for other workloads.
    var keys: Int?
    var latency: Latency?
    var heldBack: Held?
    var writeAmplification: Amplification?
    var spaceAmplification: Amplification?

    enum CodingKeys: String, CodingKey {
        case workload, seconds, operations, found, keys
        case microsPerOperation = "micros_per_op"
        case operationsPerSecond = "ops_per_second"
        case megabytesPerSecond = "mb_per_second"
        case latency = "latency_us"
        case heldBack = "held_back_seconds"
        case writeAmplification = "write_amplification"
        case spaceAmplification = "space_amplification"
    }

    init(_ workload: StorageWorkload, _ counts: StorageCounts, _ plan: StoragePlan) {
        func microseconds(_ nanoseconds: UInt64) -> Double { rounded(Double(nanoseconds) / 1_000) }
        self.workload = workload
        operations = counts.operations
        seconds = (counts.end - counts.start).inSeconds
        microsPerOperation = counts.threadTime.inMicroseconds / Double(max(operations, 1))
        operationsPerSecond = Double(operations) / seconds
        megabytesPerSecond = Double(counts.bytes) / 1_048_576 / seconds
        if workload.isSearch { found = counts.found }
        if plan.keys(of: workload) != plan.keys { keys = plan.keys(of: workload) }
        if plan.hasLatencies {
            latency = Latency(
                p50: microseconds(counts.latency.valueAtPercentile(50)),
                p99: microseconds(counts.latency.valueAtPercentile(99)),
                p999: microseconds(counts.latency.valueAtPercentile(99.9)),
                max: microseconds(counts.latency.maxRecorded))
        }
    }

    /// The line that db_bench prints, then lines that db_bench does not have.
    var text: String {
        var extra: [String] = []
        if megabytesPerSecond > 0 { extra.append(formatted("%6.1f MB/s", megabytesPerSecond)) }
        if let found { extra.append("(\(found) of \(operations) found)") }
        if let keys { extra.append("(\(keys) ops)") }
        let name = workload.rawValue + String(repeating: " ", count: max(0, 12 - workload.rawValue.count))
        var lines = [
            name
                + formatted(
                    " : %11.3f micros/op %ld ops/sec %.3f seconds %ld operations;", microsPerOperation,
                    Int(operationsPerSecond), seconds, operations)
                + extra.map { " " + $0 }.joined()
        ]
        if let latency {
            lines.append(
                formatted(
                    "    latency, us: p50 %.2f, p99 %.2f, p99.9 %.2f, max %.2f", latency.p50, latency.p99,
                    latency.p999, latency.max))
        }
        if let held = heldBack, held.slowed + held.stalled > 0 {
            lines.append(formatted("    held back: slowed down %.3f s, stalled %.3f s", held.slowed, held.stalled))
        }
        if let written = writeAmplification { lines.append("    written, " + written.text) }
        if let size = spaceAmplification { lines.append("    on disk, " + size.text) }
        return lines.map { $0 + "\n" }.joined()
    }
}

/// Formats numbers like C's `printf`.
private func formatted(_ format: String, _ numbers: any CVarArg...) -> String {
    var line = [CChar](repeating: 0, count: 256)
    let length = withVaList(numbers) { vsnprintf(&line, line.count, format, $0) }
    precondition(length >= 0 && length < line.count, "a line of the report is too long")
    return String(decoding: line.prefix(Int(length)).map { UInt8(bitPattern: $0) }, as: UTF8.self)
}
