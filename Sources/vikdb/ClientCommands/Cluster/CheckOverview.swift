import VikClient
import VikCommandLine
import VikPlatform
import VikWire

/// A node's response to `GET /cluster/check`.
struct CheckOverview: Decodable {
    struct Damage: Decodable {
        let file: String
        let offset: UInt64?
        let reason: String

        var location: String { offset.map { "\(file) at \($0)" } ?? file }
        var isInHistory: Bool { FileDamage(path: file, offset: offset, fullReason: reason).isInHistory }
    }

    struct Part: Decodable {
        let status: String
        /// Why it was not checked.
        let reason: String?
        let hash: String?
        let damage: [Damage]?
    }

    struct Member: Decodable {
        let nodeId: String
        let percent: Int
        let files: Part
        let state: Part

        var damage: [Damage] { files.damage ?? [] }
    }

    struct Difference: Decodable {
        let version: UInt64
    }

    static let path: String = "/cluster/check"

    let result: String
    let summary: String
    let version: UInt64
    let intervalSeconds: UInt64
    let ageSeconds: UInt64?
    let members: [Member]
    let difference: Difference?

    var isRunning: Bool { result == "running" }

    /// What to do about the findings of a check that has failed.
    var advice: String {
        let damage = members.flatMap(\.damage)
        var sections: [String] = []
        if damage.contains(where: { !$0.isInHistory }) { sections.append(#""Damaged stores""#) }
        if difference != nil { sections.append(#""Copies that differ""#) }
        guard !sections.isEmpty else {
            return "The damage that was found is only in history, which needs no new store. Inspect the disk, and see "
                + #"docs/disaster-recovery.md, "Damaged history""#
        }
        return "Restart nothing before reading docs/disaster-recovery.md, " + sections.joined(separator: " and ")
    }

    /// The line in `vikdb status`.
    var statusLine: String {
        var parts: [String] = [LogText.escaped(summary)]
        if let ageSeconds { parts.append("last complete check \(Self.roughly(ageSeconds)) ago") }
        if intervalSeconds == 0 { parts.append("-check-every is 0") }
        return "copies: " + parts.joined(separator: "; ")
    }

    private static func roughly(_ seconds: UInt64) -> String {
        let units: [(name: String, seconds: UInt64)] = [("d", 86_400), ("h", 3_600), ("min", 60)]
        guard let unit = units.first(where: { seconds >= 2 * $0.seconds }) else { return "\(seconds) s" }
        return "\(seconds / unit.seconds) \(unit.name)"
    }

    var table: TextTable {
        // A standalone node hashes nothing.
        let hasState = members.contains { $0.state.hash != nil || $0.state.reason != nil } && members.count > 1
        var table = TextTable(["NODE", "FILES"] + (hasState ? ["STATE AT \(version)"] : []))
        for member in members {
            let state = member.state.hash ?? Terminal.red("not checked")
            table.append([LogText.escaped(member.nodeId), Self.filesCell(of: member)] + (hasState ? [state] : []))
        }
        return table
    }

    private static func filesCell(of member: Member) -> String {
        guard let first = member.damage.first else {
            return member.files.reason == nil ? "intact" : Terminal.red("not checked")
        }
        let others = member.damage.count > 1 ? ", and others" : ""
        let label = first.isInHistory ? "damaged history" : "damaged"
        return Terminal.red("\(label): \(LogText.escaped(first.location))\(others)")
    }

    /// What is damaged, and why something was not checked.
    var details: [String] {
        members.flatMap { member in
            var sentences = member.damage.map { "\($0.location) is damaged: \($0.reason)" }
            if let reason = member.files.reason, reason == member.state.reason {
                sentences.append("not checked: \(reason)")
            } else {
                if let reason = member.files.reason { sentences.append("files not checked: \(reason)") }
                if let reason = member.state.reason { sentences.append("state not checked: \(reason)") }
            }
            return sentences.map { "\(member.nodeId): \($0)" }
        }
    }
}
