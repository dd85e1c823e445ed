import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient
import VikCommandLine

/// `vikdb undo`: gives keys the values that they had at an earlier point.
struct UndoCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "undo", abstract: "Takes back one change to a key or prefix, or all since a point.",
        discussion: """
              vikdb undo -prefix config/
              vikdb undo -prefix config/ -since 5m
              vikdb undo -prefix config/ -versions 4711

            The command shows its plan and asks. It then writes the earlier values as new versions, and deletes the \
            keys that were created since.

            Keys with a lease or a time to live may be locks or sessions, so the command never brings one back or \
            removes one. If that keeps it from restoring a permanent key, the exit status is 5. docs/history.md has \
            the exact rules.

            -since also takes back what others have written. -versions takes back only those writes, and leaves a key \
            alone that has another value by now. Every undo leaves a key alone that changes after the plan was made. \
            The exit status is then 2.

            Before it writes, the command saves the old and new values in a file, and prints the path of that record. \
            Pass the path to -resume to finish an interrupted undo, or to -revert to take an undo back.

            -output json prints the action for each key, and then a summary.
            """)

    @OptionGroup var selection: HistoryFlags

    @Flag(name: .both("all"), help: "Every key, instead of one key or prefix.")
    var isAll: Bool = false

    @Option(
        name: .both("since"), help: .point("Take back all changes after this point, instead of only the latest."),
        transform: FlagValues.point)
    var since: VikClient.Point?

    @Option(
        name: .both("versions"),
        help: .value("list", "Take back only these versions, such as 4711, 4711-4720 or 4711,4715."),
        transform: VersionList.parse)
    var versions: VersionList?

    @Option(name: .both("resume"), help: .value("record", "Finish an interrupted undo."), completion: .file())
    var resumed: String?

    @Option(name: .both("revert"), help: .value("record", "Take back what an undo has written."), completion: .file())
    var reverted: String?

    @Flag(
        name: .both("yes"),
        help: "Do not ask. Required without a terminal; needs -since, -versions, -resume or -revert.")
    var isConfirmed: Bool = false

    @Flag(name: .both("dry-run"), help: "List every key of the plan, but change nothing.")
    var isDryRun: Bool = false

    @OptionGroup var cluster: ClusterFlags

    /// Whether the keys come from the record of an earlier undo, instead of from history.
    private var usesRecord: Bool { resumed != nil || reverted != nil }

    private var isForLatestChange: Bool { since == nil && versions == nil && !usesRecord }

    mutating func validate() throws {
        if isAll {
            guard !selection.hasKeys else { throw ValidationError("expected only one of a key, -prefix and -all") }
            selection.prefix = ""
        } else if selection.prefix?.isEmpty == true {
            throw ValidationError("-prefix is empty; to take back the changes to every key, use -all")
        }
        guard usesRecord else {
            try selection.requireKeys()
            if since != nil, versions != nil { throw ValidationError("expected only one of -since and -versions") }
            if isConfirmed, isForLatestChange {
                throw ValidationError(
                    "-yes needs -since or -versions, because the latest change may be someone else's by now")
            }
            return
        }
        let namesTwoRecords = resumed != nil && reverted != nil
        if namesTwoRecords || selection.hasKeys || since != nil || versions != nil {
            throw ValidationError(
                "expected only one of -resume and -revert, and no key, -prefix, -since or -versions with it")
        }
    }

    func run(_ db: VikClient) async throws {
        let output = UndoOutput(selection, cluster, db, hasNamedRecord: resumed != nil)
        let planner = UndoPlanner(selection: selection, db: db, output: output, isDryRun: isDryRun)
        if let resumed { return try await resume(try await open(resumed, db), planner) }
        if let reverted { return try await revert(try await open(reverted, db), planner) }

        let clusterID = try await db.clusterID()
        let paths: [String] = UndoDirectory.currentRecords().filter { UndoRecord.header(at: $0)?.cluster == clusterID }
        let records: [UndoRecord] = paths.compactMap { try? UndoRecord($0, .reading) }
        for record in records where record.isInterrupted {
            StandardError.warn("undo", "an earlier undo is unfinished; see \(output.command("-resume", record))")
        }
        let plan =
            if let since {
                try await planner.plan(since: since)
            } else if let versions {
                try await planner.plan(versions: versions)
            } else {
                try await planner.planForLatestChange(records: records)
            }
        try await carryOut(plan, planner) { try UndoDirectory.createRecord(plan, cluster: clusterID) }
        if let count = plan.counts[.claimed] {
            throw CommandFailure(
                "\(UndoOutput.keys(count)) with a permanent value then will expire. The plan has commands to restore "
                    + "up to \(UndoPlan.examplesPerAction) at a time",
                status: ClusterStatus.rejected)
        }
        guard plan.changedCount == 0 else {
            throw CommandFailure(
                "left alone \(UndoOutput.keys(plan.changedCount)) that a later write has changed; vikdb history shows "
                    + "whose", status: ClusterStatus.conditionFailed)
        }
    }

    /// Carries out the steps of a record that have no result yet.
    private func resume(_ record: UndoRecord, _ planner: UndoPlanner) async throws {
        if let reversal = record.reversal { throw takenBack(by: reversal, planner.output) }
        let plan = try planner.remainder(of: record)
        if plan.writeCount == 0 { try planner.output.say(["This undo is finished already."]) }
        try await carryOut(plan, planner) { record }
    }

    /// Takes back what the undo of a record has written. That is an undo too, with its own record: the *reversal*.
    private func revert(_ record: UndoRecord, _ planner: UndoPlanner) async throws {
        if let reversal = record.reversal {
            guard reversal.reversal == nil else { throw takenBack(by: reversal, planner.output) }
            // An earlier -revert has begun. If it was interrupted, its own record shows what is left to do.
            return try await resume(try UndoRecord(reversal.path, .exclusive), planner)
        }
        // An earlier -revert may have left a record without writing anything. Its plan would miss whatever the undo
        // has written since, so it is replaced.
        if let path = record.journal.revertedBy, !isDryRun { try? UndoRecord(path, .exclusive).remove() }
        let plan = try await planner.reversal(of: record)
        try await carryOut(plan, planner) {
            let reversal = try UndoDirectory.createRecord(plan, cluster: record.header.cluster)
            try record.append(.reverted(by: reversal.path))
            try record.sync()
            return reversal
        }
    }

    /// The error for a record whose undo was taken back. Several undos may have taken each other back, and only the
    /// newest still matches the keys, so the advice names that one.
    private func takenBack(by reversal: UndoRecord, _ output: UndoOutput) -> CommandFailure {
        var newest = reversal
        var seen: Set<String> = [newest.path]
        // Damaged records could form a cycle.
        while let next = newest.reversal, !seen.contains(next.path) {
            seen.insert(next.path)
            newest = next
        }
        let what = seen.count == 1 ? "this undo was taken back" : "this undo was taken back, and so was that"
        let advice =
            newest.journal.isFinished
            ? "take back the last of them with: " + output.command("-revert", newest)
            : "finish the last of them with: " + output.command("-resume", newest)
        return CommandFailure("\(what); \(advice)", status: ClusterStatus.rejected)
    }

    /// Locks a record, after checking that it belongs to the cluster of `db`, if it names one.
    private func open(_ path: String, _ db: VikClient) async throws -> UndoRecord {
        let record = try UndoRecord(path, .exclusive)
        guard let expected = record.header.cluster else { return record }
        let actual = try await db.clusterID()
        if actual == expected { return record }
        throw CommandFailure(
            "this undo belongs to another cluster, or to this one before it was restored; check -endpoints",
            status: ClusterStatus.rejected)
    }

    /// Asks for confirmation if that is needed, and writes the keys of a plan that has been shown.
    ///
    /// - Parameter makeRecord: called once the plan is confirmed.
    private func carryOut(_ plan: UndoPlan, _ planner: UndoPlanner, makeRecord: () throws -> UndoRecord) async throws {
        guard plan.writeCount > 0, !isDryRun else { return try planner.output.summarize(plan, nil) }
        if !isConfirmed { try confirm(plan, planner.output) }
        let record = try makeRecord()
        try await UndoRun(record: record, db: planner.db, output: planner.output).finish()
        try planner.output.summarize(plan, record)
        guard record.journal.conflictCount == 0 else {
            throw CommandFailure(
                "left alone \(UndoOutput.keys(record.journal.conflictCount)) that changed after the plan was made",
                status: ClusterStatus.conditionFailed)
        }
    }

    private func confirm(_ plan: UndoPlan, _ output: UndoOutput) throws(CommandFailure) {
        guard Confirmation.canAsk else {
            let advice: String =
                isForLatestChange
                ? "run \(try output.command(for: VersionList([plan.since + 1]))) -yes" : "confirm with -yes"
            throw CommandFailure("nothing was changed: without a terminal, \(advice)", status: EX_USAGE)
        }
        try Confirmation.require("Undo the changes to \(UndoOutput.keys(plan.writeCount))?")
    }
}

extension VikClient {
    /// The cluster's id, which changes with a restore. It comes from one of etcd's routes, because no other route
    /// shows it to every access token.
    ///
    /// - Returns: nil if a proxy hides that route, or the id is 0.
    fileprivate func clusterID() async throws -> String? {
        struct Response: Decodable {
            struct Header: Decodable {
                let clusterId: String
            }

            let header: Header
        }
        var request = APIRequest(.post, "/v3/cluster/member/list", json: [String: String]())
        request.mayRepeat = true
        request.isWrite = false
        let body = try await response(to: request).body
        let id = body.decoded(as: Response.self)?.header.clusterId
        return id == "0" ? nil : id
    }
}
