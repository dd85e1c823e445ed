import NIOCore
import VikNetwork
import VikWire

/// Chooses where a node listens for peers when its own entry in the cluster is a host name.
///
/// How a machine resolves its own name says nothing about how others reach it: Debian's installer and cloud-init map
/// the name to 127.0.1.1. If the name resolves only to loopback addresses, the node therefore listens on all
/// interfaces, whatever their current or future addresses, unless all other members are on this machine too.
/// `localhost` always stays on loopback.
package struct ListeningAddress {
    private let own: [SocketAddress]
    private let name: HostPort

    /// - Parameter own: the addresses that `name` resolves to on this machine; at least one.
    package init(_ own: [SocketAddress], of name: HostPort) {
        self.own = own
        self.name = name
    }

    /// Conventional names for loopback addresses.
    private static let localNames: Set<Substring> = [
        "localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback",
    ]

    /// The address to listen on; nil if it depends on where the peers are.
    private var certain: SocketAddress? {
        let labels = name.canonical.host.split(separator: ".")
        let isLocal = labels.first.map(Self.localNames.contains) ?? false || labels.last == "localhost"
        return name.isNumeric || isLocal ? own[0] : own.first { !$0.isLoopback }
    }

    /// Resolves the peers if necessary, each with the usual timeout.
    ///
    /// - Parameter found: called once, with nil for all interfaces.
    package func find(besides peers: [PeerAddress], _ found: @escaping (SocketAddress?) -> Void) {
        if let certain { return found(certain) }
        guard !peers.isEmpty else { return found(nil) }
        var unknown = peers.count
        var isOver = false
        for peer in peers {
            peer.find { [own] result in
                guard !isOver else { return }
                unknown -= 1
                // A name that does not resolve yet is unlikely to refer to this machine.
                let isHere = ((try? result.get()) ?? []).contains(where: \.isLoopback)
                isOver = !isHere || unknown == 0
                if isOver { found(isHere ? own[0] : nil) }
            }
        }
    }
}
