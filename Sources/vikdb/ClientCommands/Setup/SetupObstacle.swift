import VikClient
import VikPlatform

/// Why `vikdb setup` cannot finish. None of these advises discarding data or chooses among its copies, since
/// only `vikdb recover` can compare them.
package enum SetupObstacle: Error, Equatable {
    case unreachable(Inventory.Node, VikError)
    case otherNodeResponds(Inventory.Node, name: String?)
    case severalClusters(String)
    case unrelatedCluster(members: [String])
    /// Founders without their list, in a cluster that has never been seen.
    case cannotFound([String])
    case noMajority(missing: [String])
    case noLeader
    case movesWithoutMajority
    case nameTaken(String, address: String)
    case removed(Inventory.Node)
    case lacksRestoredData(Inventory.Node)
    case movedBeforeJoining(Inventory.Node, from: String)
    case notJoined(Inventory.Node, others: [String])
    case needsPromotion(String)
    case notServing(Inventory.Node, String)
    case removalPostponed(String)
    case links(String)
    case restartCostsMajority(String)
    case credentialsUnknown(String)
    case unknownMember(String)

    /// - Parameter serving: for the commands in it. After a restore onto other machines, admin.env names the old ones.
    func sentence(in directory: SetupDirectory, serving: [Inventory.Node]) -> String {
        var flags: String = "-endpoints " + serving.map(\.endpoint).joined(separator: ",").shellQuoted
        // There is no admin.env until the cluster has been complete once.
        if (try? directory.adminToken()) == nil {
            flags += " -tls-ca-file " + directory.path(SetupFiles.authority).shellQuoted
            flags += " -token-file " + directory.path(SetupFiles.rootToken).shellQuoted
        }
        let inventoryFile = directory.path(SetupDirectory.inventoryFile)
        func add(_ node: Inventory.Node) -> String {
            "vikdb add \(node.name) \(node.replicationAddress.shellQuoted) \(flags)"
        }
        switch self {
        case .unreachable(let node, let error) where error.isDenial:
            return "\(node.name) accepts neither admin.token nor root.token: \(error.message)"
        case .unreachable(let node, let error) where error.origin == .noConnection:
            return "\(node.name): \(error.message). Check that its bundle is installed, that the node runs, and that "
                + "port \(node.apiPort) is open to this machine"
        case .unreachable(let node, let error): return "\(node.name): \(error.message)"
        case .otherNodeResponds(let node, let name):
            return "\(name ?? "a standalone node") responds at \(node.endpoint), instead of \(node.name)"
        case .severalClusters(let sentence), .links(let sentence): return sentence
        case .unrelatedCluster(let members):
            return
                "the cluster of \(members.joined(separator: ", ")) is neither the one in \(inventoryFile), nor was it "
                + "recovered from that. It may have been founded again on empty disks. Stop those "
                + "nodes now, and see \"Two clusters\" in docs/disaster-recovery.md"
        case .cannotFound(let names):
            return
                "the list of founders is missing from the disk of \(names.joined(separator: ", ")): mount it. Only if "
                + "this cluster has never run, repeat vikdb setup install there with -found"
        case .noMajority(let missing):
            return
                "there is no majority without the data of \(missing.joined(separator: ", ")): start those nodes with "
                + "their own disks mounted. If those are gone for good, see \"A lost majority\" in "
                + "docs/disaster-recovery.md"
        case .movesWithoutMajority:
            return "there is no leader. Unless the nodes that have not moved are a majority, install every node's "
                + "current bundle, and restart it"
        case .noLeader: return "the nodes have not elected a leader yet"
        case .nameTaken(let name, let address):
            return "the cluster has another \(name), at \(address). Run this again with -cancel \(name), and then "
                + "vikdb setup add, which chooses a free name"
        case .removed(let node): return "\(node.name) runs, but is no longer a member. Stop it, or run: \(add(node))"
        case .lacksRestoredData(let node):
            return "\(node.name) has started without its restored data. Let it copy the others': "
                + "vikdb remove \(node.replicationAddress.shellQuoted) \(flags) && \(add(node))"
        case .movedBeforeJoining(let node, let address):
            return "\(node.name) has moved before the cluster has heard from it. Add it again: "
                + "vikdb remove \(address.shellQuoted) \(flags) && \(add(node))"
        case .notJoined(let node, let others):
            return "\(node.name) has not joined yet. If that lasts, check that the replication ports are open in both "
                + "directions, that \(directory.path(SetupFiles.clusterSecret)) is the members' secret, and that its "
                + "vikdb.conf names them. If it does not, replace its cluster or join line with "
                + "join = \(others.joined(separator: ",")) and restart it"
        case .needsPromotion(let name): return "\(name) must vote before it replaces a node; run: vikdb promote \(name)"
        case .notServing(let node, let cause): return "\(node.name): \(cause)"
        case .restartCostsMajority(let name):
            return "\(name) needs a restart, but the cluster has no majority without it: start the nodes that are down"
        case .credentialsUnknown(let name):
            return "\(name) does not report its credentials, so the old ones stay. It must run, with VikDB 0.12.0 or "
                + "later. If its machine is gone, replace it; if it was never added, use vikdb setup finish -cancel"
        case .unknownMember(let name):
            return "the member \(name) is not in \(inventoryFile), and would be cut off. Start it, or remove it"
        case .removalPostponed(let name):
            return "\(name) stays a member until all links are up; if it is the cause, stop it"
        }
    }
}
