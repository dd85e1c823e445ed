import VikWire

/// The verdict on the newest check, derived from the members' own reports. Whatever they do not prove is *not checked*,
/// never equal or different (invariant 55).
package struct CheckSummary: Equatable, Sendable {
    package enum Result: String, Sendable {
        /// No check has begun yet.
        case none
        case running
        /// Every member has intact files, and the same state.
        case passed
        /// A file is damaged, or states differ.
        case failed
        /// Nothing was found, but something was not checked.
        case incomplete
    }

    package struct Row: Equatable, Sendable {
        package let name: String
        package let run: CheckRun
        /// Nil unless the state at the summary's index was hashed.
        package let hash: UInt64?
        /// From this check, an earlier one, or a read.
        package let damage: [FileDamage]
    }

    package static let damageRemedy: String = #"docs/disaster-recovery.md, "Damaged stores""#
    package static let historyRemedy: String = #"docs/disaster-recovery.md, "Damaged history""#
    package static let differenceRemedy: String = #"docs/disaster-recovery.md, "Copies that differ""#

    /// 0 if there is no check.
    package private(set) var index: LogIndex = 0
    /// Ordered by name.
    package private(set) var rows: [Row] = []
    package private(set) var difference: StateDifference?
    /// The seconds within which every member has completed a check; nil if one is not known to have done so.
    package private(set) var age: UInt64?

    package init() {}

    /// - Parameter awaitsLaggards: whether a member that has not reached `index` counts as pending.
    package init(_ members: [MemberCopy], at index: LogIndex, awaitsLaggards: Bool, earlier: StateDifference?) {
        self.index = index
        rows = members.sorted { $0.name < $1.name }.map { member in
            Row(
                name: member.name, run: Self.run(of: member, at: index, awaitsLaggards: awaitsLaggards),
                hash: member.digest?.index == index ? member.digest?.hash : nil,
                damage: member.report?.results.damage ?? [])
        }
        difference = StateDifference.find(among: members, earlier: earlier)
        let ages = members.compactMap(\.report?.age)
        age = ages.count == members.count ? ages.max() : nil
    }

    /// Later indexes are ignored, because a member with another history could report any.
    package static func newestIndex(among members: [MemberCopy], through applied: LogIndex) -> LogIndex {
        members.compactMap(\.report?.results.run?.index).filter { $0 <= applied }.max() ?? 0
    }

    private static func run(of member: MemberCopy, at index: LogIndex, awaitsLaggards: Bool) -> CheckRun {
        let reported = member.report?.results.run
        var run = reported.flatMap { $0.index == index ? $0 : nil } ?? CheckRun(index: index)
        if index == 0 { run.skip(because: "no check has run yet") }
        if let obstacle = member.obstacle { run.skip(because: obstacle) }
        guard let report = member.report, reported?.index != index else { return run }
        if let reported, reported.index > index {
            if !awaitsLaggards { run.skip(because: "it has begun a newer check") }
        } else if report.applied >= index {
            run.skip(because: "it was restarted or got a snapshot")
        } else if !awaitsLaggards {
            run.skip(because: "it is behind")
        }
        return run
    }

    private var damagedMembers: [String] { rows.filter { !$0.damage.isEmpty }.map(\.name) }
    package var hasFinding: Bool { difference != nil || !damagedMembers.isEmpty }

    package var result: Result {
        if rows.contains(where: \.run.isPending) { return .running }
        if hasFinding { return .failed }
        if index == 0 { return .none }
        return rows.allSatisfy(\.run.isComplete) ? .passed : .incomplete
    }

    /// One line for people.
    package var text: String {
        var parts: [String] = []
        if result == .running { parts.append("a check is running") }
        if !damagedMembers.isEmpty { parts.append("damaged files on \(damagedMembers.asList)") }
        let hashed = rows.filter { $0.hash != nil }.map(\.name)
        if let difference {
            parts.append("different data at version \(difference.index): \(difference.groupsText)")
        } else if hashed.count > 1 {
            parts.append("\(hashed.asList) agree at version \(index)")
        }
        if result == .passed { parts.append("all files are intact") }
        let skipped = rows.filter { !$0.run.isPending && !$0.run.isComplete }.map(\.name)
        if index > 0, !skipped.isEmpty { parts.append("\(skipped.asList) not fully checked") }
        return parts.isEmpty ? "not checked yet" : parts.joined(separator: "; ")
    }
}

/// What a node publishes about checks.
package struct CheckStatus: Equatable, Sendable {
    package var summary = CheckSummary()
    /// This node's own.
    package var damage: [FileDamage] = []
    /// The members whose state differs from this node's.
    package var opponents: [String] = []
    /// Zero if checks are off.
    package var interval: Duration = .zero
    /// How long ago this node should have completed a check. Zero if checks are off.
    package var overdue: Duration = .zero

    package init() {}

    package init(_ summary: CheckSummary, own: MemberCopy, interval: Duration, overdue: Duration) {
        self.summary = summary
        self.interval = interval
        self.overdue = overdue
        damage = own.report?.results.damage ?? []
        opponents = summary.difference?.opponents(of: own.store) ?? []
    }

    /// The findings that concern this node. Scripts, such as deploy/kubernetes/update.sh, look for their first words.
    package var warnings: [String] {
        var findings: [String] = []
        if let first = damage.first {
            let others = damage.count > 1 ? ", among other files" : ""
            let consequence =
                first.isInHistory
                ? "which affects only history and needs no new store; see \(CheckSummary.historyRemedy)"
                : "so this node may not start again; see \(CheckSummary.damageRemedy)"
            findings.append("\(first.location) is damaged\(others), \(consequence)")
        }
        if let difference = summary.difference, !opponents.isEmpty {
            findings.append(
                "the data at version \(difference.index) differs from that of \(opponents.asList); "
                    + "see \(CheckSummary.differenceRemedy)")
        }
        return findings.map { "check failed: " + $0 }
    }
}
