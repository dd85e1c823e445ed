import NIOCore
import NIOPosix
import VikNetwork
import VikService

/// Keeps other machines out of a node that has no members on other machines.
enum LocalAccess {
    /// - Throws: a 403 if the node is local, and the client is on another machine.
    static func admit(_ client: (any Channel)?, to status: NodeStatus, isAdminPort: Bool) throws(HTTPFailure) {
        if status.hasRemoteMembers || client.map(isOnThisMachine) == true { return }
        // The entry that enforces tokens may be among those that it has yet to apply.
        if status.isCatchingUp, status.appliedIndex < status.lastIndex {
            throw HTTPFailure(.notReady, "this node is replaying its log")
        }
        let port: Int = client?.localAddress?.port ?? 0
        let flag: String = isAdminPort ? "-admin-addr" : "-addr"
        throw HTTPFailure(
            .forbidden,
            "this node serves only its own machine; to serve others too, start it with \(flag) 0.0.0.0:\(port), "
                + "or \(flag) [::]:\(port) for IPv6")
    }

    private static func isOnThisMachine(_ channel: any Channel) -> Bool {
        guard let address = channel.remoteAddress, let client = address.ipAddress else { return false }
        if address.isLoopback || client == channel.localAddress?.ipAddress { return true }
        // Linux connects to a secondary address from the primary one.
        let devices: [NIONetworkDevice] = (try? System.enumerateDevices()) ?? []
        return devices.contains { $0.address?.ipAddress.map { [$0, "::ffff:" + $0].contains(client) } ?? false }
    }
}
