import VikPlatform
import VikWire

/// What the other members last reported about their checks. It is kept only in memory, and fetched again after a start.
struct PeerChecks {
    private struct Peer {
        var latest: (store: StoreID, report: CheckReport, time: NodeInstant)?
        /// When the first request was sent that has no reply yet.
        var waitingSince: NodeInstant?
        var refreshAt: NodeInstant = .start
    }

    /// Except for findings from failed reads, a report changes only with a check or a restart, which this node notices.
    private static let refreshInterval: NodeDuration = .seconds(30)
    private static let replyTimeout: NodeDuration = .seconds(10)

    private var peers: [MemberID: Peer] = [:]

    /// The member's last report, with its age brought up to date.
    func latest(of member: MemberID, at now: NodeInstant) -> (store: StoreID, report: CheckReport)? {
        guard let latest = peers[member]?.latest else { return nil }
        var report = latest.report
        report.age = report.age.map { $0 + min(UInt64((now - latest.time).seconds), .max - $0) }
        return (latest.store, report)
    }

    func isSilent(_ member: MemberID, at now: NodeInstant) -> Bool {
        peers[member]?.waitingSince.map { now - $0 >= Self.replyTimeout } ?? false
    }

    /// Whether an operator waits for the check at `index`, which only its leader knows at first.
    func isRequested(_ index: LogIndex) -> Bool {
        peers.values.contains { peer in
            guard let run = peer.latest?.report.results.run else { return false }
            return run.index == index && run.isRequested
        }
    }

    /// Whether to request the member's report now. If so, the request counts as sent.
    mutating func beginRequest(to member: MemberID, isUrgent: Bool, now: NodeInstant) -> Bool {
        var peer = peers[member] ?? Peer()
        guard isUrgent || now >= peer.refreshAt || peer.waitingSince != nil else { return false }
        peer.waitingSince = peer.waitingSince ?? now
        peers[member] = peer
        return true
    }

    mutating func receive(_ report: CheckReport, from member: MemberID, store: StoreID, now: NodeInstant) {
        peers[member] = Peer(latest: (store, report, now), refreshAt: now + Self.refreshInterval)
    }

    /// The member may have restarted, so its report is due at once.
    mutating func noteConnection(to member: MemberID) {
        peers[member]?.refreshAt = .start
        peers[member]?.waitingSince = nil
    }

    mutating func keep(where isKept: (MemberID) -> Bool) {
        peers = peers.filter { isKept($0.key) }
    }
}
