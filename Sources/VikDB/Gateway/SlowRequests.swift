import Logging

/// The data that `-slow-request` tracks for a request in progress.
struct RequestTimer {
    /// When the request was fully received. Any earlier delay may be the client's.
    var start = MonotonicClock.nanoseconds
    /// The client's trace (W3C Trace Context, 3.2).
    let traceparent: String?
    /// The stages of a slow write, set once the node has replied.
    var stages: WriteStages?

    /// - Parameter traceparent: the header as the client sent it; ignored unless it is well-formed.
    init(traceparent: String?) {
        let lengths = traceparent?.split(separator: "-", omittingEmptySubsequences: false).map(\.utf8.count)
        let isValid =
            lengths == [2, 32, 16, 2]
            && traceparent!.utf8.allSatisfy { digit in
                digit == UInt8(ascii: "-") || PercentDecoding.hexValue(digit) != nil
            }
        self.traceparent = isValid ? traceparent : nil
    }
}

/// Logs slow requests, with the stages of each write. If many requests are slow, it logs only some, along with the
/// number omitted.
struct SlowRequests {
    private static let maxLinesPerSecond = 10

    private let limit: UInt64
    private let logger: Logger
    private var second: UInt64 = 0
    private var lines = 0
    private var omitted = 0

    /// - Parameter limit: the threshold for a slow request, in nanoseconds.
    init(limit: UInt64, logger: Logger) {
        self.limit = limit
        self.logger = logger
    }

    mutating func note(_ timer: RequestTimer, _ method: RequestMethod, _ endpoint: Endpoint, _ status: HTTPStatus) {
        let now = MonotonicClock.nanoseconds
        guard now - timer.start >= limit else { return }
        if now / 1_000_000_000 != second { (second, lines) = (now / 1_000_000_000, 0) }
        guard lines < Self.maxLinesPerSecond else {
            omitted += 1
            return
        }
        lines += 1
        var metadata: Logger.Metadata = [
            "method": "\(method.rawValue)", "route": "\(endpoint.path)", "status": "\(status.rawValue)",
            "ms": "\(Self.milliseconds(now - timer.start))",
        ]
        if let trace = timer.traceparent { metadata["traceparent"] = "\(trace)" }
        if omitted > 0 { metadata["omitted"] = "\(omitted)" }
        if let stages = timer.stages {
            let known = stages.queue + stages.log + stages.replicate + stages.apply
            metadata["queue_ms"] = "\(Self.milliseconds(stages.queue))"
            metadata["log_ms"] = "\(Self.milliseconds(stages.log))"
            metadata["replicate_ms"] = "\(Self.milliseconds(stages.replicate))"
            metadata["apply_ms"] = "\(Self.milliseconds(stages.apply))"
            // The remainder is the round trip to the node's loop.
            metadata["answer_ms"] = "\(Self.milliseconds(now - timer.start - min(known, now - timer.start)))"
        }
        omitted = 0
        logger.notice("a request was slow", metadata: metadata)
    }

    /// Rounded to one decimal place.
    private static func milliseconds(_ nanoseconds: UInt64) -> Double {
        Double((nanoseconds + 50_000) / 100_000) / 10
    }
}
