import FoundationEssentials
import VikClient

/// Makes the plan for each form of `vikdb undo`, and shows it.
struct UndoPlanner {
    /// How many changes are suggested as other points to return to.
    private static let listedChanges: Int = 5

    let selection: HistoryFlags
    let db: VikClient
    let output: UndoOutput
    let isDryRun: Bool

    // MARK: Back to a point

    /// Plans to give the selected keys the values that they had at `since`.
    func plan(since: VikClient.Point) async throws -> UndoPlan {
        do {
            return try await readPlan(since: since)
        } catch let error as VikError where error.code == .gone {
            // The point is too old or uncertain, so another must be chosen.
            try await listLatestChanges()
            throw error
        }
    }

    private func readPlan(since: VikClient.Point) async throws -> UndoPlan {
        var plan = try UndoPlan(keepsSteps: !isDryRun)
        var pages = try selection.differences(db, since: since).makeAsyncIterator()
        while let page = try await pages.nextPage() {
            plan.since = page.since ?? page.index
            plan.index = page.index
            // A time before the first write is more likely a mistake than a wish to delete everything.
            if plan.since == 0, case .time = since {
                try await listLatestChanges()
                throw CommandFailure(
                    "the cluster is younger than that, so this undo would delete all of these keys; choose a later "
                        + "point, or leave out -since to take back the latest change", status: ClusterStatus.rejected)
            }
            try add(page.items, to: &plan)
        }
        if plan.counts.isEmpty {
            try await requireKeyRatherThanFolder()
            try output.say(["Nothing to undo: no key differs from version \(plan.since)."])
        } else {
            try output.show(plan, under: ["Plan to return to version \(plan.since):"])
        }
        if plan.writeCount == 0 { try await listLatestChanges() }
        return plan
    }

    /// For a key with nothing to undo, where `-prefix` may have been forgotten.
    private func requireKeyRatherThanFolder() async throws {
        guard let hint = try await selection.hintAtFolder(db) else { return }
        let isUnknown = try await selection.firstPage(db).items.isEmpty
        if isUnknown { throw CommandFailure(hint, status: ClusterStatus.rejected) }
        StandardError.warn("undo", hint)
    }

    /// Suggests other points to return to. This is only advice, so a search that fails lists nothing.
    private func listLatestChanges() async throws {
        guard var search = try? await LatestChanges(selection, db) else { return }
        try output.list(await search.prefix(Self.listedChanges), under: "These are the latest changes.")
    }

    /// Adds a step for each key, and reports the keys that will not be reported when they are written.
    ///
    /// - Parameter since: where the differences begin, unless the plan does too.
    private func add(
        _ differences: [VikClient.Difference], since: UInt64? = nil, to plan: inout UndoPlan,
        hasChanged: (VikBytes) -> Bool = { _ in false }
    ) throws {
        var listed: [(key: VikBytes, name: String)] = []
        for difference in differences {
            var action = UndoAction(difference)
            if action != .skip, hasChanged(difference.key) { action = .changed }
            let since = since ?? plan.since
            try plan.add(UndoStep(difference), action, example: example(of: difference, action, since: since))
            if isDryRun || !action.writes { listed.append((difference.key, action.name)) }
        }
        try output.report(listed, asText: isDryRun)
        StandardError.writeProgress("vikdb undo: planning, \(UndoOutput.keys(plan.writeCount))")
    }

    private func example(of difference: VikClient.Difference, _ action: UndoAction, since: UInt64) -> String {
        let line = "\(selection.text(of: difference.key))  " + Terminal.dim("(\(difference.after.origin))")
        guard action == .claimed else { return line }
        return line + "\n      " + output.command(restoring: difference.after, to: since)
    }

    // MARK: Some versions

    /// Plans to take back what these versions did to the selected keys, and no other write.
    func plan(versions: VersionList) async throws -> UndoPlan {
        var plan = try UndoPlan(keepsSteps: !isDryRun)
        plan.since = versions.first - 1
        plan.index = try await selection.firstPage(db).index
        guard versions.last <= plan.index else {
            throw CommandFailure(
                "version \(versions.last) does not exist yet; check -endpoints", status: ClusterStatus.rejected)
        }
        let present: VikClient.Point = .version(plan.index)
        let fates: [VikBytes: ChosenWrites.Fate] = try await fates(of: versions, at: present)
        var pages = try selection.differences(db, since: .version(plan.since)).until(present).makeAsyncIterator()
        while let page = try await pages.nextPage() {
            let start: ChosenWrites.Fate = .returns(to: plan.since)
            let own: [VikClient.Difference] = page.items.filter { [start, .changed].contains(fates[$0.key]) }
            try add(own, to: &plan) { fates[$0] == .changed }
        }
        // Another version has written these keys in between, so each has a starting point of its own.
        for (key, fate) in fates {
            guard case .returns(let version) = fate, version != plan.since else { continue }
            let scan = selection.withLifetimes(db.differences(of: key, since: .version(version))).until(present)
            for try await difference in scan { try add([difference], since: version, to: &plan) }
        }
        if plan.counts.isEmpty {
            try await requireKeyRatherThanFolder()
            try output.say(["Nothing to undo: no key differs because of -versions \(versions)."])
        } else {
            try output.show(plan, under: ["Plan to take back -versions \(versions):"])
        }
        return plan
    }

    private func fates(of versions: VersionList, at present: VikClient.Point) async throws
        -> [VikBytes: ChosenWrites.Fate]
    {
        var writes = ChosenWrites(versions)
        let last: VikClient.Point = .version(versions.last)
        for try await write in try selection.revisions(db, since: .version(versions.first - 1)).until(last).keysOnly() {
            writes.note(writeOf: write.key, at: write.index)
        }
        for try await difference in try selection.differences(db, since: last).until(present).keysOnly() {
            writes.noteLaterChange(of: difference.key)
        }
        return writes.fates
    }

    // MARK: The latest change

    /// Plans to take back the newest change to the selected keys that can still be taken back.
    ///
    /// - Parameter records: those of earlier undos in this cluster.
    func planForLatestChange(records: [UndoRecord]) async throws -> UndoPlan {
        var plan = try UndoPlan(keepsSteps: !isDryRun)
        var search = try await LatestChanges(selection, db)
        plan.index = search.index
        while let change = try await search.next() {
            let differences = try await currentDifferences(of: change, at: search.index)
            guard differences.contains(where: { UndoAction($0) != .skip }) else { continue }
            plan.since = change.version - 1
            try add(differences, to: &plan)
            try await show(plan, for: change, &search, records)
            return plan
        }
        let passedOver = search.writes(after: 0)
        try output.list(passedOver: passedOver)
        try await requireKeyRatherThanFolder()
        guard !search.hasGivenUp else {
            throw CommandFailure(
                "none of the changes since version \(search.searchedAfter) can be taken back, and there are too many "
                    + "to search further; name a point with -since", status: ClusterStatus.rejected)
        }
        guard search.searchedAfter == 0 else {
            throw CommandFailure(
                "the latest change is unknown: this node's history begins at version \(search.searchedAfter), and has "
                    + "none to take back. Another node's may reach further; name it in -endpoints. An archive has "
                    + "earlier values: vikdb export ARCHIVE -at TIME -prefix PREFIX", status: ClusterStatus.rejected)
        }
        plan.since = search.index
        let verdict =
            passedOver.isEmpty ? "Nothing to undo: nothing was ever written there." : "There is no other change."
        try output.say([verdict])
        return plan
    }

    /// Shows the plan for the latest change. A large delete, import or undo takes several versions, so where the
    /// change looks like the last of those, this also says how to take back the others.
    private func show(
        _ plan: UndoPlan, for change: LatestChanges.Change, _ search: inout LatestChanges, _ records: [UndoRecord]
    ) async throws {
        let latest = change.firstWrite
        let isDelete = change.differences.allSatisfy { $0.after.value == nil }
        let writingUndo = records.first { $0.journal.states.contains(.written(change.version)) }
        var remark: String?
        if let record = writingUndo {
            remark = "That change was itself an undo. To take back all of it: " + output.command("-revert", record)
        } else if isDelete, let parts = await search.earlierPartsOfDelete(endingWith: change) {
            let total = UndoOutput.keys(parts.keys + change.differences.count)
            let command = try output.command(for: VersionList(parts.versions + [change.version]))
            remark = "That change seems to end a delete of \(total). To take back all of it: " + command
        } else {
            let time = latest.time ?? .distantFuture
            let series = await search.series(endingWith: change)
            let earlier = await search.prefix(Self.listedChanges, readsFurther: false)
            let close = earlier.filter { other in
                let otherTime = other.firstWrite.time ?? .distantPast
                return time.timeIntervalSince(otherTime) <= LatestChanges.burstSeconds
            }
            try output.list(close, under: "These are some of the changes just before the latest one.")
            if await restoresEarlierValue(change) { remark = "That change restored an earlier value, as an undo does." }
            if series.count > Self.listedChanges {
                let command = try output.command(for: series.versions)
                let doubt: String = latest.author == nil ? ", which may be from several clients" : ""
                remark =
                    series.isWhole
                    ? "That is the last of \(series.count) changes without a pause\(doubt). To take back all of them: "
                        + command
                    : "That is the last of at least \(series.count) changes without a pause. If they are one mistake, "
                        + "name the time before it, as in -since 5m."
            }
        }
        let passedOver = search.writes(after: change.version)
        let subject = passedOver.isEmpty ? "the latest change" : "an earlier change"
        try output.list(passedOver: passedOver)
        try output.show(plan, under: ["Plan to take back \(subject) (\(latest.origin)):"])
        if let remark { try output.say([Terminal.bold(remark)]) }
    }

    /// How the keys of a change differ between the version before it and `index`.
    /// Keys that the change itself gives a reason to skip stay as they are.
    private func currentDifferences(of change: LatestChanges.Change, at index: UInt64) async throws
        -> [VikClient.Difference]
    {
        let written = Dictionary(uniqueKeysWithValues: change.differences.map { ($0.key, $0) })
        var differences: [VikClient.Difference] = []
        let scan = try selection.differences(db, since: .version(change.version - 1)).until(.version(index))
        for try await current in scan {
            guard let original = written[current.key] else { continue }
            differences.append(UndoAction(original) == .skip ? original : current)
        }
        return differences
    }

    /// Whether the change gave its first key the value that it had two versions earlier, as an undo does.
    ///
    /// This is only a hint. An undo from the web page or another machine leaves no record here that would prove it.
    private func restoresEarlierValue(_ change: LatestChanges.Change) async -> Bool {
        guard let put = change.undoable.first(where: { $0.after.value != nil }) else { return false }
        var changes = db.history(of: put.key).until(.version(change.version - 1)).pageSize(2).makeAsyncIterator()
        // The newest revision is the one that the change replaced.
        _ = try? await changes.next()
        let earlier = try? await changes.next()
        return earlier?.value == put.after.value
    }

    // MARK: From a record

    /// The steps of a record that have no result yet.
    func remainder(of record: UndoRecord) throws -> UndoPlan {
        var plan = try UndoPlan(keepsSteps: false)
        plan.since = record.header.since
        plan.index = record.header.index
        record.rewindSteps()
        for position in record.journal.states.indices {
            let step = try record.nextStep()
            if record.journal.isOpen(position) { try add(step, to: &plan) }
        }
        if plan.writeCount > 0 { try output.show(plan, under: ["Plan to finish the undo:"]) }
        return plan
    }

    /// The steps that take back what the undo of a record has written, and nothing else.
    func reversal(of record: UndoRecord) async throws -> UndoPlan {
        var plan = try UndoPlan(keepsSteps: !isDryRun)
        plan.since = record.header.index
        plan.index = record.header.index
        record.rewindSteps()
        for state in record.journal.states {
            let step = try record.nextStep()
            let written: UInt64? =
                switch state {
                case .written(let version): version
                case .uncertain: try await PlanWriter(db: db).versionIfWritten(step)
                case .pending, .conflict: nil
                }
            guard let written else { continue }
            plan.index = max(plan.index, written)
            guard !step.removesTTL else {
                let note = "  stays permanent: its time to live cannot be restored"
                try plan.add(step, .skip, example: selection.text(of: step.key) + note)
                try output.report([(step.key, UndoAction.skip.name)], asText: isDryRun)
                continue
            }
            try add(step.inverse(writtenAt: written), to: &plan)
        }
        let heading = plan.counts.isEmpty ? "The undo wrote nothing." : "Plan to take back the undo:"
        try output.show(plan, under: [heading])
        return plan
    }

    private func add(_ step: UndoStep, to plan: inout UndoPlan) throws {
        try plan.add(step, step.action, example: selection.text(of: step.key))
        if isDryRun { try output.report([(step.key, step.action.name)], asText: true) }
    }
}
