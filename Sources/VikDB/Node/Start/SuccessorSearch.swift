import VikPlatform
import VikWire

/// What a node needs to find a recovered cluster that has replaced its own (invariant 54).
///
/// A starting node stays out of elections until it has tried each member. Otherwise a returning majority could elect a
/// leader and acknowledge writes just before it learns that its cluster was replaced.
struct SuccessorSearch {
    /// A member that drops packets must not prevent elections.
    private static let maxWait: NodeDuration = .seconds(1)

    private var untried: Set<MemberID>
    /// Where each member last accepted this node's dial or, until it has, the first address that this node knew for it.
    /// A change of address alone does not count, because anything may be running at the new one.
    private(set) var lastAddresses: [MemberID: String] = [:]

    init(of peers: [MemberID]) {
        untried = Set(peers)
    }

    mutating func notePeers(_ peers: [Member]) {
        for peer in peers where lastAddresses[peer.id] == nil { lastAddresses[peer.id] = peer.address }
    }

    /// - Parameter address: nil if it is not on record here.
    mutating func noteConnection(to member: MemberID, at address: String?) {
        untried.remove(member)
        if let address { lastAddresses[member] = address }
    }

    mutating func noteFailedDial(of member: MemberID) { untried.remove(member) }

    func isComplete(at now: NodeInstant) -> Bool { untried.isEmpty || now >= .start + Self.maxWait }
}
