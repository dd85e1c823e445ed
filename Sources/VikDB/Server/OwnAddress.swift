import Dispatch
import Glibc
import NIOCore
import Synchronization
import VikPlatform
import VikTransport
import VikWire

/// Finds this node's own entry in `-cluster` (invariant 12): the one with this replication port whose host can be bound
/// here.
package struct OwnAddress {
    /// Whether a host belongs to this machine; nil if its name does not resolve. May block.
    package typealias HostLookup = @Sendable (_ host: String) -> Bool?

    /// Timeouts for name resolution, so that other nodes' names cannot delay startup. A name that times out is treated
    /// as unresolvable.
    package struct ResolverTimeouts: Sendable {
        /// The timeout while no entry has matched.
        package var withoutMatch = DispatchTimeInterval.seconds(10)
        /// The timeout once an entry has matched. A second match would be a mistake in the flags, which shows up as
        /// soon as lookups work.
        package var withMatch = DispatchTimeInterval.milliseconds(500)

        package init() {}
    }

    /// - Parameters:
    ///   - cluster: the entries of `-cluster`.
    ///   - advertised: `-advertise-replication`, which overrides the search.
    package static func find(
        in cluster: [HostPort], port: Int, advertised: HostPort?,
        isLocal: @escaping HostLookup = SystemHosts.isBindable,
        timeouts: ResolverTimeouts = ResolverTimeouts()
    ) throws(StartError) -> HostPort {
        if let advertised {
            guard cluster.contains(advertised) else {
                throw .flags("-advertise-replication \(advertised) is not an entry of -cluster")
            }
            return advertised
        }
        let candidates = cluster.filter { $0.port == port }
        guard !candidates.isEmpty else {
            throw .flags(
                "no entry of -cluster has the port \(port) of -replication-port: add this node's own address to "
                    + "-cluster, or correct -replication-port")
        }
        let verdicts = HostLookups.verdicts(on: candidates.map(\.host), isLocal, timeouts)
        let checked = zip(candidates, verdicts).map { (address: $0, isLocal: $1) }
        var matches = checked.filter { $0.isLocal == true }.map(\.address)
        if matches.isEmpty { matches = checked.filter { $0.isLocal == nil }.map(\.address) }
        switch matches.count {
        case 1: return matches[0]
        case 0:
            throw .flags(
                "none of the entries of -cluster with port \(port) is an address of this machine: say which one is "
                    + "this node with -advertise-replication host:port. To replace a member at a new address, start it "
                    + "with -join instead of -cluster")
        default:
            throw .flags(
                "several entries of -cluster could be this node (\(matches.map(\.description).joined(separator: ", ")))"
                    + ": say which one with -advertise-replication host:port")
        }
    }
}

/// Checks several hosts concurrently, with one thread per name and a timeout. Thread-safe.
private final class HostLookups: Sendable {
    /// Nil: not known yet.
    private let verdicts: Mutex<[Bool??]>
    private let news = Semaphore()

    private init(_ count: Int) {
        verdicts = Mutex(Array(repeating: nil, count: count))
    }

    static func verdicts(
        on hosts: [String], _ isLocal: @escaping OwnAddress.HostLookup, _ timeouts: OwnAddress.ResolverTimeouts
    ) -> [Bool?] {
        let start = DispatchTime.now()
        let checks = HostLookups(hosts.count)
        for (place, host) in hosts.enumerated() {
            // A literal is not looked up, so its check does not block.
            if (try? SocketAddress(ipAddress: host, port: 0)) != nil {
                checks.settle(place, isLocal(host))
            } else if !DetachedThread.run({ checks.settle(place, isLocal(host)) }) {
                checks.settle(place, nil)
            }
        }
        return checks.wait(since: start, timeouts)
    }

    private func settle(_ place: Int, _ verdict: Bool?) {
        verdicts.withLock { $0[place] = .some(verdict) }
        news.signal()
    }

    private func wait(since start: DispatchTime, _ timeouts: OwnAddress.ResolverTimeouts) -> [Bool?] {
        while true {
            let known = verdicts.withLock { $0 }
            let hasMatch = known.contains { $0 == .some(true) }
            if !known.contains(where: { $0 == nil })
                || news.wait(timeout: start + (hasMatch ? timeouts.withMatch : timeouts.withoutMatch)) == .timedOut
            {
                return known.map { $0 ?? nil }
            }
        }
    }
}
