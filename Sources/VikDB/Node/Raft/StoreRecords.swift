import VikPlatform
import VikWire

/// This node's records of the other members' stores. Invariant: at most one record of each kind per member.
struct StoreRecords {
    /// What a store last reported about its log.
    struct ReportedLogEnd {
        let member: MemberID
        let store: StoreID
        let end: LogEnd
    }

    private struct HeardStore {
        let member: MemberID
        var store: StoreID
        var at: NodeInstant
    }

    private struct Newcomer {
        let member: MemberID
        let store: StoreID
        let isUsed: Bool
        let shownAt: NodeInstant
    }

    /// The stores that members presented in their last handshakes.
    private var shown: [MemberID: StoreID] = [:]
    /// Stores on record, and the tick at which each was last heard from.
    private var heard: [HeardStore] = []
    /// Stores that were presented but are not on record.
    private var newcomers: [Newcomer] = []
    private(set) var logEnds: [ReportedLogEnd] = []

    // MARK: The store that a member presents

    func shown(by member: MemberID) -> StoreID? { shown[member] }

    /// - Returns: whether the member previously presented a different store, or none.
    mutating func show(_ store: StoreID, by member: MemberID) -> Bool {
        guard shown[member] != store else { return false }
        shown[member] = store
        logEnds.removeAll { $0.member == member }
        return true
    }

    mutating func report(_ end: ReportedLogEnd) {
        logEnds.removeAll { $0.member == end.member }
        if logEnds.count >= WireLimits.maxMembers { logEnds.removeFirst() }
        logEnds.append(end)
    }

    // MARK: The store on record

    /// Records contact with `store`, if it is the store last heard from for this member.
    mutating func heardAgain(_ member: MemberID, store: StoreID, at now: NodeInstant) -> Bool {
        guard let position = heard.firstIndex(where: { $0.member == member }), heard[position].store == store else {
            return false
        }
        heard[position].at = now
        return true
    }

    /// Records the first contact with `store`, which is on record. Evicts former members' records to make room.
    mutating func heardFirst(
        _ member: MemberID, store: StoreID, at now: NodeInstant, isOnRecord: (StoreID, MemberID) -> Bool
    ) {
        if let position = heard.firstIndex(where: { $0.member == member }) {
            heard[position].store = store
            heard[position].at = now
            return
        }
        if heard.count >= WireLimits.maxMembers { heard.removeAll { !isOnRecord($0.store, $0.member) } }
        heard.append(HeardStore(member: member, store: store, at: now))
    }

    /// The tick of the last contact with `store` while it was on record for `member`; nil if there was none.
    func lastHeard(_ member: MemberID, store: StoreID?) -> NodeInstant? {
        heard.first { $0.member == member && $0.store == store }?.at
    }

    // MARK: Other stores

    /// Whether a store may have been on record before. False for a store that this node has seen empty, regardless of
    /// the entries it has received since or the member that presented it.
    func isUsed(_ store: StoreID, state: StoreState) -> Bool {
        newcomers.first { $0.store == store }?.isUsed ?? (state != .empty)
    }

    /// The tick of a newcomer's last handshake.
    func newcomerShownAt(_ store: StoreID, as member: MemberID) -> NodeInstant? {
        newcomer(store, as: member)?.shownAt
    }

    private func newcomer(_ store: StoreID, as member: MemberID) -> Newcomer? {
        newcomers.first { $0.member == member && $0.store == store }
    }

    mutating func noteNewcomer(_ store: StoreID, state: StoreState, as member: MemberID, at now: NodeInstant) {
        let newcomer = Newcomer(
            member: member, store: store, isUsed: isUsed(store, state: state), shownAt: now)
        newcomers.removeAll { $0.member == member }
        if newcomers.count >= WireLimits.maxMembers { newcomers.removeFirst() }
        newcomers.append(newcomer)
    }

    /// Forgets newcomers that a configuration now records. If one of them is replaced and comes back later, it counts
    /// as used.
    mutating func forgetNewcomers(namedBy configuration: Configuration) {
        newcomers.removeAll { newcomer in configuration.members.contains { $0.store == newcomer.store } }
    }
}
