import Logging
import NIOCore
import VikPlatform
import VikService
import VikWire

/// The data that `-slow-request` tracks for a request in progress.
struct RequestTimer {
    /// When the request was fully received. Any earlier delay may be the client's.
    var start = MonotonicClock.now
    /// The client's trace (W3C Trace Context, 3.2).
    let traceparent: String?
    /// The stages of a slow write, set once the node has replied.
    var stages: WriteStages?

    /// - Parameter traceparent: the header as the client sent it; ignored unless it is well-formed.
    init(traceparent: String?) {
        self.traceparent = traceparent.flatMap { Self.isWellFormed($0) ? $0 : nil }
    }

    /// The header has four hexadecimal parts: a version, a trace id, a parent id and flags.
    private static func isWellFormed(_ traceparent: String) -> Bool {
        let lengths = traceparent.split(separator: "-", omittingEmptySubsequences: false).map(\.utf8.count)
        guard lengths == [2, 32, 16, 2] else { return false }
        return traceparent.utf8.allSatisfy { $0 == UInt8(ascii: "-") || Hex.value(of: $0) != nil }
    }
}

/// Logs slow requests, with the stages of each write. If many requests are slow, it logs only some, along with the
/// number omitted.
struct SlowRequests {
    private static let maxLinesPerSecond = 10

    private let limit: TimeAmount
    private let logger: Logger
    private var second: UInt64 = 0
    private var lines = 0
    private var omitted = 0

    /// - Parameter limit: the threshold for a slow request.
    init(limit: TimeAmount, logger: Logger) {
        self.limit = limit
        self.logger = logger
    }

    mutating func note(_ timer: RequestTimer, _ method: RequestMethod, _ endpoint: Endpoint, _ status: HTTPStatus) {
        let now = MonotonicClock.now
        let total = now - timer.start
        guard total >= limit else { return }
        let currentSecond = now.nanoseconds / 1_000_000_000
        if currentSecond != second {
            second = currentSecond
            lines = 0
        }
        guard lines < Self.maxLinesPerSecond else {
            omitted += 1
            return
        }
        lines += 1
        var metadata: Logger.Metadata = [
            "method": "\(method.rawValue)", "route": "\(endpoint.path)", "status": "\(status.rawValue)",
            "ms": "\(Self.milliseconds(total))",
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
            metadata["answer_ms"] = "\(Self.milliseconds(total - min(known, total)))"
        }
        omitted = 0
        logger.notice("a request was slow", metadata: metadata)
    }

    /// Rounded to one decimal place.
    private static func milliseconds(_ duration: TimeAmount) -> Double {
        Double((duration.nanoseconds + 50_000) / 100_000) / 10
    }
}
