import Glibc
import Logging
import NIOCore
import NIOPosix
import VikPlatform
import VikWire

/// Why a node did not start, in one sentence that says what to do.
package enum StartError: Error, CustomStringConvertible {
    /// A flag is wrong, or contradicts another flag or the stores.
    case flags(String)
    case storage(StorageError)
    /// The disk is too full to start. The node accepts writes once `needed` bytes are free.
    case full(path: String, free: UInt64?, needed: UInt64)
    case listen(address: String, flag: AddressSource, reason: String)
    case descriptors(limit: Int, needed: Int)

    package var description: String {
        switch self {
        case .flags(let sentence): sentence
        case .storage(let error): "\(error)"
        case .full(let path, let free, let needed):
            "no space left on the device of \(path)\(free.map { ", \($0) bytes are free" } ?? ""): free \(needed) bytes "
                + "there, or room for more files, but remove nothing in -wal-path and -sstable-dir, and start again"
        case .listen(let address, let flag, let reason):
            "cannot listen on \(address) (\(flag.name)): \(reason)" + (flag.advice.map { ". " + $0 } ?? "")
        case .descriptors(let limit, let needed):
            "the limit of \(limit) file descriptors is too low, at least \(needed) are needed: raise it (ulimit -n, or "
                + "systemd's LimitNOFILE=)"
        }
    }
}

/// Where an address to listen on comes from.
package struct AddressSource: Sendable {
    /// Usually a flag.
    let name: String
    /// What to do if the node cannot listen there.
    var advice: String?
}

/// Decides when a service manager may consider the node started. Until then the node delays other services, possibly
/// the whole boot.
///
/// A node is ready once a majority responds. That may depend on other machines or an operator, so a node that has been
/// serving for a while counts as started anyway.
package struct StartPatience: Sendable {
    private static let limit: TimeAmount = .minutes(1)

    /// When the node began serving clients, even if only to tell them what it is waiting for. On ``MonotonicClock``.
    private var servingSince: MonotonicInstant?

    package init() {}

    package mutating func begin(at now: MonotonicInstant) {
        servingSince = servingSince ?? now
    }

    package func isStarted(isLive: Bool, isReady: Bool, at now: MonotonicInstant) -> Bool {
        isReady || isLive && (servingSince.map { now - $0 >= Self.limit } ?? false)
    }
}
