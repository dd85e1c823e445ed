import VikWire

/// Why other members reject this node: they do not know it, or another store is on record for it. Forgotten when this
/// node follows a new leader.
struct PeerRejections {
    static let unknown = "a member of the cluster does not know this node: it was removed, or is to be added"

    private(set) var isUnknown = false
    /// The name of the member that refuses this node's store.
    private(set) var refusedBy: String?

    /// - Returns: whether this is the first time.
    mutating func noteUnknown() -> Bool {
        defer { isUnknown = true }
        return !isUnknown
    }

    /// - Returns: whether this is the first time.
    mutating func noteRefused(by nodeName: String) -> Bool {
        guard refusedBy == nil else { return false }
        refusedBy = nodeName
        return true
    }
}

/// Messages about stores that are not on record, or that have lost data.
enum StoreTexts {
    /// The page that tells operators what to do.
    static let guide = "docs/backup-and-recovery.md"

    static func refusal(_ refusal: RaftCore.StoreRefusal, patienceSeconds: UInt64) -> String {
        switch refusal {
        case .recordedIsHeard:
            "shows other directories than those on record for this member, which are in use: it was replaced"
        case .isUsed:
            "shows other directories than those on record for this member, and they are not empty: they are taken only "
                + "once those on record have been silent for \(patienceSeconds) s"
        }
    }

    static func refused(by nodeName: String, patienceSeconds: UInt64) -> String {
        "\(nodeName) refuses this node: other directories are on record for this member. If this machine was replaced, stop "
            + "it; if these are the right directories, they are accepted once the others have been silent for "
            + "\(patienceSeconds) s (\(guide))"
    }

    static func loss(_ loss: StoreLoss, _ members: MemberDirectory) -> String {
        switch loss {
        case .acknowledged(let index, let durable, let leader, let term):
            return
                "this node acknowledged entries up to \(index) to \(members.nodeName(of: leader)), which leads in term "
                + "\(term), and its log ends at \(durable): its directories are an older copy, or its disk has lost what "
                + "was synced. It must not keep using them; see \(guide) to recover it"
        case .committed(let index, let term, let leaderTerm, let leader):
            let other = leaderTerm == 0 ? "no such entry" : "one of term \(leaderTerm)"
            return
                "entry \(index) of term \(term) is committed here, and \(members.nodeName(of: leader)), which leads, has "
                + "\(other): a majority has lost acknowledged writes, perhaps because older copies of directories were "
                + "restored. Keep these directories, they may hold the only copy; see \(guide) for the next steps"
        }
    }
}
