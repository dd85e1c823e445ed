import Logging
import NIOCore
import VikNode
import VikTransport
import VikWire

/// Asks cluster members for this node's identity when one of them does not know the node, or knows it even though its
/// store is empty. The cluster may have removed the node and re-added it under a new member id, or the store may have
/// been lost. The member may also just be lagging.
///
/// A node's identity is fixed while it runs, so it restarts to adopt the correct one. Bound to the node's loop.
final class IdentityCheck {
    struct Affiliation {
        /// The node's presumed cluster; zero if there is none.
        let cluster: ClusterID
        let hasEntries: Bool
    }

    private static let rest = TimeAmount.seconds(30)

    private let own: MemberIdentity
    private let keepsAddress: Bool
    private let eventLoop: any EventLoop
    private let options: TransportOptions
    private let logger: Logger
    private let whenReplaced: ([HostPort]) -> Void
    private let firstAsked: [HostPort]
    /// Nil unless a check is in progress.
    private var rounds: JoinRounds?
    private var asked: [HostPort] = []
    private var isElsewhere = false
    /// Delays the next check. While another machine has this node's place, members keep rejecting the node and the
    /// result stays the same.
    private var restsUntil = NIODeadline.distantPast
    private var isOver = false

    /// - Parameter whenReplaced: called once if the node must restart, with members that know its identity.
    /// - Returns: nil for a standalone node.
    init?(
        of identity: NodeIdentity, _ planned: OwnMember, eventLoop: any EventLoop, options: TransportOptions,
        logger: Logger, whenReplaced: @escaping ([HostPort]) -> Void
    ) {
        guard identity.isReplicated else { return nil }
        keepsAddress = planned.keepsAddress
        firstAsked = planned.contacts
        own = identity.member
        self.eventLoop = eventLoop
        self.options = options
        self.logger = logger
        self.whenReplaced = whenReplaced
    }

    /// - Parameters:
    ///   - members: members to ask, in addition to those already being asked.
    ///   - current: called when the response arrives.
    func start(asking members: [HostPort], current: @escaping () -> Affiliation) {
        guard !isOver, NIODeadline.now() >= restsUntil else { return }
        var all = rounds == nil ? firstAsked : asked
        for member in members where !all.contains(member) && member != own.address { all.append(member) }
        all = Array(all.prefix(WireLimits.maxMembers))
        guard !all.isEmpty, rounds == nil || all != asked else { return }
        rounds?.stop()
        asked = all
        let join = JoinQuestion(own.nodeName, members: all, port: own.address?.port ?? 0, advertised: own.address)
        let request = JoinRequest(store: own.store, nodeName: own.nodeName)
        let rounds = JoinRounds(join, request, eventLoop: eventLoop, options: options, logger: logger) { [weak self] in
            self?.finish($0, current())
        }
        self.rounds = rounds
        rounds.start()
    }

    func stop() {
        isOver = true
        rounds?.stop()
        rounds = nil
    }

    private func finish(_ answer: JoinedMember, _ current: Affiliation) {
        rounds?.stop()
        rounds = nil
        guard !isOver else { return }
        let verdict: StartPlanner.Verdict = StartPlanner.judge(
            answer, as: own, keepsAddress: keepsAddress, cluster: current.cluster, hasEntries: current.hasEntries)
        switch verdict {
        case .carryOn: break
        case .isElsewhere(let address):
            if !isElsewhere {
                logger.warning(
                    "the cluster has a member with this -node-id at another address",
                    metadata: ["there": "\(address)", "here": "\(own.address?.description ?? "")"])
            }
            isElsewhere = true
            restsUntil = .now() + Self.rest
        case .restart(let reason):
            isOver = true
            logger.notice(
                "\(reason): restarting as a new member", metadata: ["member": "\(answer.id)", "former": "\(own.id)"])
            whenReplaced(asked)
        }
    }
}
