import NIOCore
import VikWire

package enum WatchFormat: Equatable, Sendable {
    /// One object per line (NDJSON).
    case objects
    /// Server-Sent Events, whose `id:` a browser sends back when it reconnects.
    case events
    /// Elements of an array.
    case elements
    /// The messages of etcd's `/v3/watch`.
    indirect case etcd(EtcdWatchOptions)
}

/// A resume position: the last entry seen, optionally with its cluster, as in `57@8c1d0b7b2f4e9a60`.
struct WatchPosition {
    let id: LogIndex
    var cluster: UInt64?

    /// A position that no cluster has, so that a client that resumes from it gets the whole state.
    static let nowhere: StaticString = "0@0000000000000000"

    /// See ``NodeStatus/clusterToken``.
    static func text(ofCluster token: UInt64) -> String {
        let digits = String(token, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }

    /// Returns nil if no node could have issued `text`.
    init?(_ text: String) {
        let parts = text.split(separator: "@", omittingEmptySubsequences: false)
        guard parts.count <= 2, let id = LogIndex(parts[0]), String(id) == parts[0], id <= WireLimits.maxIndex else {
            return nil
        }
        self.id = id
        guard parts.count == 2 else { return }
        guard let cluster = UInt64(parts[1], radix: 16) else { return nil }
        self.cluster = cluster
    }
}

/// The parameters of a watch.
package struct WatchRequest {
    var filter = WatchFilter()
    var isKeysOnly = false
    package var format = WatchFormat.objects
    /// The last entry that the client has seen; nil to start now.
    var since: LogIndex?
    /// The cluster of that entry, if the client gave one.
    var cluster: UInt64?
    /// Whether to send the current state first if there is no position to resume from.
    var wantsState = false
    /// The timeout of a long poll, in seconds; nil for a stream.
    var wait: Int?
    /// The caller only needs a wake-up, and then reads the data itself. It is also woken if the changes are
    /// unavailable.
    package var isHint = false

    var etcd: EtcdWatchOptions? { if case .etcd(let options) = format { options } else { nil } }

    static let maxWait = 300
    private static let names = ["prefix", "key", "since", "initial", "keys_only", "wait", "cluster", "encoding"]

    init() {}

    /// Reads the query of `GET /kv/watch`.
    ///
    /// - Throws: a 400 for a parameter that is malformed or unknown, a 413 for a key that is too long.
    package init(query: Span<UInt8>) throws(HTTPFailure) {
        var parameters = QueryParameters(Self.names, repeatable: ["prefix", "key"])
        var (isBase64, hasBarePlus) = (false, false)
        var (prefixes, keys): ([[UInt8]], [[UInt8]]) = ([], [])
        while let parameter = try parameters.next(in: query) {
            switch parameter.name {
            case "prefix", "key":
                hasBarePlus = hasBarePlus || parameter.hasBarePlus
                if parameter.name == "key" { keys.append(parameter.value) } else { prefixes.append(parameter.value) }
            case "since":
                guard let place = WatchPosition(String(decoding: parameter.value, as: UTF8.self)) else {
                    throw .malformed("parameter \"since\" is not an \"id\" from a watch stream")
                }
                resume(after: place)
            case "initial": wantsState = try parameter.flag()
            case "keys_only": isKeysOnly = try parameter.flag()
            case "wait": wait = try Self.seconds(parameter)
            case "cluster":
                guard let token = UInt64(String(decoding: parameter.value, as: UTF8.self), radix: 16) else {
                    throw .malformed("parameter \"cluster\" is not a cluster id from a \"created\" line")
                }
                cluster = token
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
    }

    mutating func resume(after place: WatchPosition) {
        since = place.id
        cluster = place.cluster ?? cluster
    }

    static func seconds(_ parameter: QueryParameters.Parameter) throws(HTTPFailure) -> Int {
        guard let seconds = Int(String(decoding: parameter.value, as: UTF8.self)), (1...maxWait).contains(seconds)
        else {
            throw .malformed("parameter \"wait\" is not a number of seconds from 1 to \(maxWait)")
        }
        return seconds
    }

    private static func decoded(
        _ texts: [[UInt8]], _ name: String, _ isBase64: Bool
    ) throws(HTTPFailure) -> [[UInt8]] {
        var keys: [[UInt8]] = []
        for text in texts {
            let key: [UInt8]
            do {
                key = isBase64 ? try Base64.decode(text.span, .either) : text
            } catch {
                throw .malformed("parameter \"\(name)\" is not Base64, as encoding=base64 says: \(error.sentence)")
            }
            guard key.count <= GatewayLimits.readKey.value else {
                throw .tooLarge("parameter \"\(name)\" is \(key.count) bytes", GatewayLimits.readKey)
            }
            guard name == "prefix" || !key.isEmpty else { throw .malformed("parameter \"key\" is empty") }
            keys.append(key)
        }
        return keys
    }
}
