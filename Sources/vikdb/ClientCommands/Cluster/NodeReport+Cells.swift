import VikCommandLine
import VikPlatform

/// A member's table cells. A cell is "unknown" if the responding node cannot know it, and empty if it does not apply.
extension NodeReport {
    /// A member that the leader has not heard from for this long may be down, or following another leader.
    private static let silenceMs: UInt64 = 3_000
    private static let unknown = "unknown"

    /// A founder has no name until another member has heard from it.
    func name(of member: Member) -> String {
        member.nodeId.isEmpty ? Self.unknown : LogText.escaped(member.nodeId)
    }

    func role(of member: Member) -> String {
        if member.leads { return Terminal.bold("leader") }
        if member.role != "voter" { return LogText.escaped(member.role) }
        if member.nodeId == nodeId { return LogText.escaped(role ?? "follower") }
        guard isLeader == true, let silence = member.silentMs ?? member.lastContactMs, silence < Self.silenceMs else {
            return Terminal.red(Self.unknown)
        }
        return "follower"
    }

    /// Whether the member is known to run, because it leads or the leader has heard from it recently.
    func isRunning(_ member: Member) -> Bool {
        member.leads || member.lastContactMs.map { $0 < Self.silenceMs } == true
    }

    /// How many entries the member is behind. A new leader assumes it has none until the member reports its position.
    ///
    /// - Parameter isHalted: whether the member applies nothing. It still stores the log, so the leader sees no lag.
    func lag(of member: Member, isHalted: Bool) -> String {
        if isHalted { return Terminal.red("halted") }
        if member.leads { return "" }
        if let percent = member.snapshotPercent { return "snapshot \(percent)%" }
        guard let lag = member.lag, member.matchIndex != 0 else { return Self.unknown }
        return "\(lag)"
    }

    /// The time since the leader last heard from the member.
    func contact(of member: Member) -> String {
        if member.leads { return "" }
        if let time = member.lastContactMs { return time < 1_000 ? "\(time) ms" : Terminal.red("\(time / 1_000) s") }
        guard let silence = member.silentMs, silence >= 1_000 else { return Self.unknown }
        return Terminal.red("over \(silence / 1_000) s")
    }
}
