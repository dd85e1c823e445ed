import VikPlatform
import VikWire

/// Keeps a starting node out of elections until it has tried each member (invariant 54). Otherwise a returning majority
/// could elect a leader and acknowledge writes just before it learns that its cluster was replaced.
struct SuccessorCheck {
    /// A member that drops packets must not prevent elections.
    private static let maxWait: NodeDuration = .seconds(1)

    private var untried: Set<MemberID>
    let addressesAtStart: [MemberID: String]

    init(of peers: [Member]) {
        untried = Set(peers.map(\.id))
        addressesAtStart = Dictionary(peers.map { ($0.id, $0.address) }, uniquingKeysWith: { $1 })
    }

    /// The member has answered this node's dial, or that has failed.
    mutating func noteAttempt(at member: MemberID) { untried.remove(member) }

    func isComplete(at now: NodeInstant) -> Bool { untried.isEmpty || now >= .start + Self.maxWait }
}
