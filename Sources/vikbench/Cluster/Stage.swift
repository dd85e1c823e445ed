import NIOCore

/// Where the leader's writes spend their time. The names are those of the metric `vikdb_write_stage_seconds`.
enum Stage: String, CaseIterable, Codable, CodingKeyRepresentable, Sendable {
    /// Until the write is proposed.
    case queue
    /// Until its entry is on the leader's disk.
    case log
    /// Until its entry is committed.
    case replicate
    /// Until it is applied.
    case apply
    /// Until the response reaches the client's thread or connection.
    case answer
}

/// Totals of one stage since the node started.
struct StageTotal: Sendable {
    var time: TimeAmount = .zero
    var writes = 0.0

    /// The mean of the writes since `start`, in microseconds; nil if there were none.
    func mean(since start: StageTotal) -> Double? {
        let writes = writes - start.writes
        return writes > 0 ? (time - start.time).inMicroseconds / writes : nil
    }
}
