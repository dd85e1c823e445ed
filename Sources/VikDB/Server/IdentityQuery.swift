import Logging
import NIOCore
import VikNode
import VikPlatform
import VikTransport
import VikWire

/// Asks cluster members for this node's identity when one of them does not know the node, or knows it even though its
/// store is empty. The cluster may have removed the node and re-added it under a new member id, or the store may have
/// been lost. The member may also just be lagging.
///
/// A node's identity is fixed while it runs, so it restarts to adopt the correct one, or a new address. Bound to the
/// node's loop.
final class IdentityQuery {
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
    private let whenReplaced: (StartPlanner.Restart) -> Void
    private let firstAsked: [HostPort]
    /// Nil unless a check is in progress.
    private var rounds: JoinRounds?
    private var asked: [HostPort] = []
    private var isElsewhere = false
    /// Delays the next check. While another machine has this node's place, members keep rejecting the node and the
    /// result stays the same.
    private var restsUntil = NIODeadline.distantPast
    private var isOver = false
    /// The lookup of a new address that is in progress, and when the next may begin.
    private var newAddress: PeerAddress?
    private var nextLookUp: NIODeadline = .distantPast
    private var loggedMove: HostPort?
    private lazy var resolver = NameResolver(eventLoop: eventLoop, lookUp: options.lookUp)

    /// - Parameter whenReplaced: called once if the node must restart.
    /// - Returns: nil for a standalone node.
    init?(
        of identity: NodeIdentity, _ planned: OwnMember, eventLoop: any EventLoop, options: TransportOptions,
        logger: Logger, whenReplaced: @escaping (StartPlanner.Restart) -> Void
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

    /// Restarts the node at its new address if that belongs to this machine. A name may come to lead here later.
    func follow(_ move: OwnMove) {
        guard !isOver, newAddress == nil, .now() >= nextLookUp else { return }
        let place = PeerAddress(
            move.address, resolver: resolver, eventLoop: eventLoop, options: options, logger: logger)
        newAddress = place
        place.find { [self] result in
            newAddress = nil
            nextLookUp = .now() + options.maxRetryDelay
            guard !isOver else { return }
            let local: [SocketAddress] = ((try? result.get()) ?? []).filter(SystemHosts.isAssigned)
            guard !local.isEmpty else {
                return logWaiting(for: move, "is not this machine's: start it where that address leads, with")
            }
            // After a failed restart, nobody could tell the node that the move was taken back.
            guard move.address.port == own.address?.port || local.allSatisfy(SystemHosts.canBind) else {
                return logWaiting(for: move, "is in use: free that port, and it restarts there, as it would with")
            }
            isOver = true
            logger.notice("this node has a new address: restarting there", metadata: ["address": "\(move.address)"])
            whenReplaced(StartPlanner.Restart(move: move))
        }
    }

    private func logWaiting(for move: OwnMove, _ obstacle: String) {
        guard loggedMove != move.address, let old = own.address else { return }
        loggedMove = move.address
        logger.warning(
            """
            this node has a new address, which \(obstacle) \
            -new-addresses \(old)=\(move.address). To keep it here, run: vikdb add \(own.nodeName.shellQuoted) \
            \(old.description.shellQuoted)
            """)
    }

    func stop() {
        isOver = true
        newAddress?.stop()
        resolver.close()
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
            whenReplaced(StartPlanner.Restart(membersToAsk: asked))
        }
    }
}
