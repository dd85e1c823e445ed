import Synchronization
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Collects the output of the code under test until the simulation takes it and decides when it takes effect.
final class Mailbox<Element: Sendable>: Sendable {
    private let elements = Mutex<[Element]>([])

    func append(_ element: Element) {
        elements.withLock { $0.append(element) }
    }

    func takeAll() -> [Element] {
        elements.withLock { elements in
            defer { elements = [] }
            return elements
        }
    }
}

/// Holds jobs until the simulation runs them.
final class SimulatedExecutor: Executor {
    struct Job: Sendable {
        let lane: Lane
        let run: @Sendable () -> Void
    }

    let submitted = Mailbox<Job>()

    func submit(_ lane: Lane, _ job: @escaping @Sendable () -> Void) {
        submitted.append(Job(lane: lane, run: job))
    }
}

/// Holds job results until the simulation delivers them.
final class SimulatedInbox: NodeInbox {
    let posted = Mailbox<NodeInput>()

    func post(_ input: NodeInput) {
        posted.append(input)
    }
}

/// Holds a node's messages until the simulation hands them to the network.
final class SimulatedSender: PeerSender {
    private(set) var outgoing: [(message: Message, member: MemberID)] = []
    /// The members to which the node wants a snapshot connection.
    private(set) var snapshotReceivers: Set<MemberID> = []
    /// The peers it dials and accepts, with their addresses; nil means the peers it knew at startup.
    private(set) var peers: [MemberID: String]?
    var question: (request: AddressRequest, addresses: [String])?
    var firstPeers: [MemberID: String] = [:]
    private var movedPeers: Set<MemberID> = []

    func send(_ message: Message, to member: MemberID) {
        outgoing.append((message, member))
    }

    func setPeers(_ members: [Member]) {
        let former = peers ?? firstPeers
        peers = Dictionary(members.map { ($0.id, $0.address) }, uniquingKeysWith: { $1 })
        movedPeers.formUnion(members.filter { former[$0.id] ?? $0.address != $0.address }.map(\.id))
        snapshotReceivers.formIntersection(members.map(\.id))
    }

    func askForAddresses(_ request: AddressRequest, at addresses: [String]) {
        question = (request, addresses)
    }

    func takeMovedPeers() -> Set<MemberID> {
        defer { movedPeers = [] }
        return movedPeers
    }

    func openSnapshotConnection(to member: MemberID) {
        snapshotReceivers.insert(member)
    }

    func closeSnapshotConnection(to member: MemberID) {
        snapshotReceivers.remove(member)
    }

    /// Protocol violations by other members; empty if all members are honest.
    private(set) var rejections: [(member: MemberID, reason: String)] = []

    func reject(_ member: MemberID, reason: String) {
        rejections.append((member, reason))
    }

    func flush() {}

    func takeAll() -> [(message: Message, member: MemberID)] {
        defer { outgoing = [] }
        return outgoing
    }
}

/// Collects replies to clients.
struct SimulatedSink {
    let replies = Mailbox<Reply<AnyOutcome>>()
    let sink: AnySink

    init(abandoned: AbandonedRequests? = nil) {
        sink = AnySink(abandoned: abandoned) { [replies] in replies.append($0) }
    }
}
