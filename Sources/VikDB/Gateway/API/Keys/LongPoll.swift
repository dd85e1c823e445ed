import NIOCore
import VikPlatform
import VikWire

/// The `wait` of a read, which may take several polls for changes.
struct LongPoll {
    /// What is left of the wait.
    private var seconds: UInt16 = 0
    /// The tick at which the wait ends, once it has begun.
    private var deadline: GatewayInstant?

    var hasTimeLeft: Bool { seconds > 0 }

    mutating func note(_ parameter: QueryParameters.Parameter) throws(HTTPFailure) {
        seconds = UInt16(try WatchRequest.duration(parameter).seconds)
    }

    func check(at point: HistoryPoint?) throws(HTTPFailure) {
        if point != nil, hasTimeLeft {
            throw .malformed("the past does not change, expected either \"at\" or \"wait\"")
        }
    }

    /// A poll that ends once one of the keys has been written after `index`, or the time is up.
    mutating func begin(_ filter: WatchFilter, after index: LogIndex, at now: GatewayInstant) -> WatchRequest {
        var request = WatchRequest()
        request.filter = filter
        request.isKeysOnly = true
        request.format = .elements
        request.since = index
        request.wait = .seconds(Int(seconds))
        request.isHint = true
        deadline = deadline ?? now + .seconds(Int(seconds))
        return request
    }

    /// The remaining time is rounded up to seconds.
    mutating func end(with changes: WatchResult, at now: GatewayInstant) {
        let hasTimedOut = changes.lines.readableBytes == 0
        seconds = 0
        guard let deadline, deadline > now, !hasTimedOut else { return }
        seconds = UInt16(((deadline - now).milliseconds + 999) / 1_000)
    }
}
