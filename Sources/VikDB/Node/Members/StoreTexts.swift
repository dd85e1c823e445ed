import VikPlatform
import VikWire

/// Messages about stores that are not on record, or that have lost data.
enum StoreTexts {
    /// The page that tells operators what to do.
    static let guide = "docs/disaster-recovery.md"

    static func rejection(_ rejection: RaftCore.StoreRejection, timeout: NodeDuration) -> String {
        switch rejection {
        case .recordedIsHeard:
            "shows other directories than those on record for this member, which are in use: it was replaced"
        case .isUsed:
            "shows other directories than those on record for this member, and they are not empty: they are taken only "
                + "once those on record have been silent for \(timeout.seconds) s"
        }
    }

    static func rejected(by nodeName: String, timeout: NodeDuration) -> String {
        "\(nodeName) refuses this node: other directories are on record for this member. If this machine was replaced, "
            + "stop it; if these are the right directories, they are accepted once the others have been silent for "
            + "\(timeout.seconds) s (\(guide))"
    }

    static func loss(_ loss: StoreLoss, _ members: MemberDirectory) -> String {
        switch loss {
        case .acknowledged(let index, let durable, let leader, let term):
            return
                "this node acknowledged entries up to \(index) to \(members.nodeName(of: leader)), which leads in term "
                + "\(term), and its log ends at \(durable): its directories are an older copy, or its disk has lost "
                + "what was synced. It must not keep using them; see \(guide) to recover it"
        case .committed(let index, let term, let leaderTerm, let leader):
            let other = leaderTerm == 0 ? "no such entry" : "one of term \(leaderTerm)"
            return
                "entry \(index) of term \(term) is committed here, and \(members.nodeName(of: leader)), which leads, "
                + "has \(other): \(lostByMajority)"
        case .otherHistory(let own, let leaders, let leader):
            return "entry \(own.entry) is committed here with the time \(WallClock.text(of: own.time)), and "
                + "\(members.nodeName(of: leader)), which leads, has another one, of \(WallClock.text(of: leaders.time)): "
                + lostByMajority
        }
    }

    private static let lostByMajority: String =
        "a majority has lost acknowledged writes, perhaps because older copies of directories were restored. Earlier "
        + "entries may be lost too. Keep these directories, they may hold the only copy; see \(guide) for the next steps"
}
