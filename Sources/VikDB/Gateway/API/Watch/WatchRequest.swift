import NIOCore
import VikPlatform
import VikWire

/// The parameters of a watch.
package struct WatchRequest {
    var filter = WatchFilter()
    var isKeysOnly = false
    package var format = WatchFormat.objects
    /// Renders the stream instead of `format`, if it is not a native one.
    var dialect: (any WatchDialect)?
    /// The last entry that the client has seen; nil to start now.
    var since: LogIndex?
    /// The cluster of that entry, if the client gave one.
    var cluster: UInt64?
    /// Whether to send the current state first if there is no position to resume from.
    var wantsState = false
    /// The timeout of a long poll; nil for a stream.
    var wait: GatewayDuration?
    var progress: ProgressInterval = .standard
    /// The caller only needs a wake-up, and then reads the data itself. It is also woken if the changes are
    /// unavailable.
    package var isHint = false

    /// Whether any change must come with the previous version of its key.
    var wantsPrevious: Bool { dialect?.wantsPrevious ?? false }

    static let allowedWaits: ClosedRange<GatewayDuration> = .seconds(1) ... .minutes(5)
    private static let names = [
        "prefix", "key", "since", "initial", "keys_only", "wait", "progress", "cluster", "encoding",
    ]

    init() {}

    /// Reads the query of `GET /kv/watch`.
    ///
    /// - Throws: a 400 for a parameter that is malformed or unknown, a 413 for a key that is too long.
    package init(query: Span<UInt8>) throws(HTTPFailure) {
        var parameters = QueryParameters(Self.names, repeatable: ["prefix", "key"])
        var isBase64 = false
        var hasBarePlus = false
        var prefixes: [[UInt8]] = []
        var keys: [[UInt8]] = []
        var progressInterval: GatewayDuration?
        while let parameter = try parameters.next(in: query) {
            switch parameter.name {
            case "prefix", "key":
                hasBarePlus = hasBarePlus || parameter.hasBarePlus
                if parameter.name == "key" { keys.append(parameter.value) } else { prefixes.append(parameter.value) }
            case "since":
                guard let position = WatchPosition(String(decoding: parameter.value, as: UTF8.self)) else {
                    throw .malformed("parameter \"since\" is not an \"id\" from a watch stream")
                }
                resume(after: position)
            case "initial": wantsState = try parameter.flag()
            case "keys_only": isKeysOnly = try parameter.flag()
            case "wait": wait = try Self.duration(parameter)
            case "progress": progressInterval = try Self.duration(parameter, in: ProgressInterval.allowed)
            case "cluster":
                guard let fingerprint = UInt64(String(decoding: parameter.value, as: UTF8.self), radix: 16) else {
                    throw .malformed("parameter \"cluster\" is not a cluster id from a \"created\" line")
                }
                cluster = fingerprint
            default:
                guard parameter.value.span.isEqual(to: "base64") else {
                    throw .malformed("parameter \"encoding\" is unknown, expected \"base64\"")
                }
                isBase64 = true
            }
        }
        if hasBarePlus, !isBase64 {
            throw .malformed("a \"+\" in a key may stand for a space or for itself: write %20 or %2B")
        }
        filter = WatchFilter(
            prefixes: try Self.decoded(prefixes, "prefix", isBase64), keys: try Self.decoded(keys, "key", isBase64))
        if wait != nil, wantsState {
            throw .malformed(
                "\"initial\" and \"wait\" cannot be combined: read the state with GET /kv/range, then wait")
        }
        if let progressInterval {
            guard wait == nil else { throw .malformed("\"progress\" is for streams, expected no \"wait\" with it") }
            progress = ProgressInterval(progressInterval)
        }
    }

    mutating func resume(after position: WatchPosition) {
        since = position.id
        cluster = position.cluster ?? cluster
    }

    /// Parses a whole number of seconds.
    static func duration(
        _ parameter: QueryParameters.Parameter, in allowed: ClosedRange<GatewayDuration> = allowedWaits
    ) throws(HTTPFailure) -> GatewayDuration {
        // The number is checked before it is converted, which could overflow.
        let range = allowed.lowerBound.seconds...allowed.upperBound.seconds
        guard let seconds = Int(String(decoding: parameter.value, as: UTF8.self)), range.contains(seconds) else {
            throw .malformed(
                "parameter \"\(parameter.name)\" is not a number of seconds from \(range.lowerBound) to "
                    + "\(range.upperBound)")
        }
        return .seconds(seconds)
    }

    private static func decoded(
        _ texts: [[UInt8]], _ name: String, _ isBase64: Bool
    ) throws(HTTPFailure) -> [[UInt8]] {
        var keys: [[UInt8]] = []
        for text in texts {
            let key = try KeyParameters.key(from: text, named: name, isBase64: isBase64)
            guard name == "prefix" || !key.isEmpty else { throw .malformed("parameter \"key\" is empty") }
            keys.append(key)
        }
        return keys
    }
}
