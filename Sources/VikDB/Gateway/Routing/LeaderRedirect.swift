import VikService
import VikWire

/// Redirects writes from other nodes to the leader.
///
/// `Location` is built only from the address that the leader itself announces (invariant 13). That address is validated
/// again here, because it came over the network and ends up in a header, and it must never point back at this node.
/// Mixed-up announced addresses could cause a redirect loop. The second node in the loop detects this, because it would
/// redirect the client to the host that the client just requested.
package struct LeaderRedirect: Sendable {
    /// This node's API address, if it announces one.
    let ownAddress: APIAddress?

    package init(ownAddress: APIAddress?) { self.ownAddress = ownAddress }

    /// The parts of a request needed to redirect it.
    struct Request {
        /// In origin form.
        var target: String
        /// The `Host` field.
        var host: String
    }

    /// The response to a write that this node will not accept, decided from its status before the body is read. Returns
    /// nil if the node may accept the write.
    ///
    /// - Parameter isForwarded: whether this node would forward the write to the leader.
    func failure(status: NodeStatus, isForwarded: Bool, _ request: Request) -> HTTPFailure? {
        if let silence = status.silence() { return .tryAgain(.notReady, silence) }
        // If no leader is known, the node holds the write briefly to wait for one.
        guard !isForwarded, status.isReplicated, status.role != .leader, status.leaderAPIAddress != nil else {
            return nil
        }
        return failure(leader: status.leaderAPIAddress, named: status.leaderID, request)
    }

    func failure(leader: APIAddress?, named name: String?, _ request: Request) -> HTTPFailure {
        var failure: HTTPFailure
        if let leader, let why = misdirection(to: leader.authority, request.host) {
            // A retry would not help: a node has to be restarted with a different flag.
            failure = HTTPFailure(
                .leaderUnreachable,
                "not the leader: the leader\(name.map { ", \($0)," } ?? "") announces the API address "
                    + "\"\(leader.authority)\", \(why), so nothing can be redirected; start each node with its own "
                    + "-advertise-addr")
        } else if let leader {
            failure = HTTPFailure(.notLeader, "not the leader, redirecting to leader")
            failure.location = leader.url + request.target
            let place = [name, leader.url].compactMap(\.self).joined(separator: " at ")
            failure.hint = "the leader is \(place); follow the redirect with curl -L, or add forward=true to the query"
        } else {
            failure = .tryAgain(.noLeader, "not the leader, and no leader is known at the moment, try again")
        }
        failure.outcome = .notApplied
        return failure
    }

    /// The URL of the same request at `node`, or nil if clients cannot be redirected there.
    func location(at node: APIAddress, _ request: Request) -> String? {
        misdirection(to: node.authority, request.host) == nil ? node.url + request.target : nil
    }

    /// Why a client cannot be redirected to `leader`, or nil if it can.
    private func misdirection(to leader: String, _ host: String) -> String? {
        if !Self.isHostAndPort(leader) { return "which is not a host:port" }
        if leader == ownAddress?.authority { return "which is this node's own" }
        if isSame(host, leader) { return "at which this node was reached" }
        return nil
    }

    /// Whether the host of a request, which may lack the default port, is `address`.
    private func isSame(_ host: String, _ address: String) -> Bool {
        let port = ownAddress?.isSecure == true ? ":443" : ":80"
        let length = address.utf8.count
        // Comparing lengths first settles most cases without allocating.
        guard host.utf8.count == length || host.utf8.count + port.utf8.count == length else { return false }
        let host = host.lowercased()
        let address = address.lowercased()
        return host == address || host + port == address
    }

    /// `name:port`, `1.2.3.4:port` or `[v6]:port`.
    static func isHostAndPort(_ address: String) -> Bool {
        guard address.utf8.count <= WireLimits.maxAddressBytes, let colon = address.lastIndex(of: ":") else {
            return false
        }
        let port = address[address.index(after: colon)...]
        guard (1...5).contains(port.utf8.count), port.utf8.allSatisfy(isDigit), let number = Int(port),
            (1...65_535).contains(number)
        else { return false }
        let host = address[..<colon]
        if host.first == "[" {
            return host.last == "]" && host.utf8.count > 3
                && host.dropFirst().dropLast().utf8.allSatisfy {
                    Hex.value(of: $0) != nil || $0 == UInt8(ascii: ":") || $0 == UInt8(ascii: ".")
                }
        }
        return !host.isEmpty
            && host.utf8.allSatisfy {
                isDigit($0) || (UInt8(ascii: "a")...UInt8(ascii: "z")).contains($0 | 0x20)
                    || $0 == UInt8(ascii: ".") || $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "_")
            }
    }

    private static func isDigit(_ byte: UInt8) -> Bool {
        (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
    }
}
