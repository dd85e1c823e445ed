import VikWire

package enum WatchFormat: Equatable, Sendable {
    /// One object per line (NDJSON).
    case objects
    /// Server-Sent Events, whose `id:` a browser sends back when it reconnects.
    case events
    /// Elements of an array.
    case elements
}

/// A resume position: the last entry seen, optionally with its cluster, as in `57@8c1d0b7b2f4e9a60`.
struct WatchPosition {
    let id: LogIndex
    var cluster: UInt64?

    /// A position that no cluster has, so that a client that resumes from it gets the whole state.
    static let nowhere: StaticString = "0@0000000000000000"

    /// See ``NodeStatus/clusterFingerprint``.
    static func text(ofCluster fingerprint: UInt64) -> String {
        String(fingerprint, radix: 16, width: 16)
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
