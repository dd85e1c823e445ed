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
        let scan = try selection.differences(db, since: since)
        // A dry run writes nothing, so it needs no values.
        var pages = (isDryRun ? scan.keysOnly() : scan).makeAsyncIterator()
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
            // A key may have kept its value, and got a lifetime.
            let search = try await LostValueSearch(selection, db, at: plan.index)
            plan.endangered = try await search.expiringKeys(permanentAt: plan.since)
            let verdict = plan.endangered.isEmpty ? "Nothing to undo: no" : "No"
            try output.say(["\(verdict) value differs from version \(plan.since)."])
        } else {
            try output.show(plan, under: ["Plan to return to version \(plan.since):"])
        }
        try output.list(passedOver: plan.endangered)
        if plan.writeCount == 0 { try await listLatestChanges() }
        return plan
    }

    /// Suggests other points to return to. This is only advice, so a search that fails lists nothing.
    private func listLatestChanges() async throws {
        guard var search = try? await LatestChanges(selection, db) else { return }
        try output.list(await search.prefix(Self.listedChanges), under: "These are the latest changes.")
    }

    /// Adds a step for each key, and reports the keys that will not be reported when they are written.
    private func add(_ differences: [VikClient.Difference], to plan: inout UndoPlan) throws {
        var listed: [(key: VikBytes, name: String)] = []
        for difference in differences {
            let action = UndoAction(difference)
            let origin = Terminal.dim("(\(difference.after.origin))")
            try plan.add(UndoStep(difference), action, example: "\(selection.text(of: difference.key))  \(origin)")
            let isEndangered = difference.after.expires && difference.before?.isPermanentValue == true
            if isEndangered, plan.endangered.count <= UndoOutput.maxPassedOver {
                plan.endangered.append(
                    LostValue(key: difference.key, intactAt: plan.since, fate: .expiring(difference.after.version)))
            }
            if isDryRun || action == .skip { listed.append((difference.key, action.rawValue)) }
        }
        try output.report(listed, asText: isDryRun)
        StandardError.writeProgress("vikdb undo: planning, \(UndoOutput.keys(plan.writeCount))")
    }

    // MARK: The latest change

    /// Plans to take back the newest change to the selected keys that can still be taken back.
    ///
    /// - Parameter records: those of earlier undos in this cluster.
    func planForLatestChange(records: [UndoRecord]) async throws -> UndoPlan {
        var plan = try UndoPlan(keepsSteps: !isDryRun)
        var search = try await LatestChanges(selection, db)
        plan.index = search.index
        let lostValues = try await LostValueSearch(selection, db, at: search.index)
        while let change = try await search.next() {
            let written = change.differences.map(\.key)
            try requireNone(of: try await lostValues.losses(since: change.version, written: written))
            let differences = try await currentDifferences(of: change, at: search.index)
            guard differences.contains(where: { UndoAction($0) != .skip }) else {
                let undoableKeys = Set(change.undoable.map(\.key))
                guard differences.contains(where: { undoableKeys.contains($0.key) }) else { continue }
                throw CommandFailure(
                    "nothing was changed: the keys of the latest change (\(change.firstWrite.origin)) now have a lease "
                        + "or a time to live. Once they are gone, run: \(try output.command(since: change.version - 1))",
                    status: ClusterStatus.rejected)
            }
            plan.since = change.version - 1
            try add(differences, to: &plan)
            try await show(plan, for: change, &search, records)
            return plan
        }
        do {
            try requireNone(of: try await lostValues.losses(since: search.searchedAfter))
        } catch let error as VikError where error.code == .gone && search.searchedAfter > 0 {
            // The beginning of history has moved on, so the latest change is reported as unknown below.
        }
        guard !search.hasGivenUp else {
            throw CommandFailure(
                "none of the changes since version \(search.searchedAfter) can be taken back, and there are too many "
                    + "to search further; name a point with -since", status: ClusterStatus.rejected)
        }
        if search.newestVersion > 0 {
            try output.notePassedOver(through: search.newestVersion)
        }
        guard search.searchedAfter == 0 else {
            throw CommandFailure(
                "the latest change is unknown: this node's history begins at version \(search.searchedAfter), and has "
                    + "none to take back. Another node's may reach further; name it in -endpoints. An archive has "
                    + "earlier values: vikdb export ARCHIVE -at TIME -prefix PREFIX", status: ClusterStatus.rejected)
        }
        plan.since = search.index
        let verdict =
            search.newestVersion > 0 ? "There is no other change." : "Nothing to undo: nothing was ever written there."
        try output.say([verdict])
        return plan
    }

    /// A loss in the changes that the search has passed over may be the mistake, so no older change is offered.
    private func requireNone(of losses: [LostValue]) throws {
        guard !losses.isEmpty else { return }
        try output.list(passedOver: losses)
        throw CommandFailure(
            "nothing was changed: the latest change involves a lease or a time to live, and was passed over; run a "
                + "command above, or name a point with -since", status: ClusterStatus.rejected)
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
            let command = try output.command(since: parts.first - 1)
            remark =
                "That change seems to end a delete of \(total). To take back all changes since it began: " + command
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
                let command = try output.command(since: series.first - 1)
                remark =
                    series.isWhole
                    ? "That is the last of \(series.count) changes without a pause. To take back all of them: "
                        + command
                    : "That is the last of at least \(series.count) changes without a pause. If they are one mistake, "
                        + "name the time before it, as in -since 5m."
            }
        }
        if search.newestVersion > change.version {
            try output.notePassedOver(through: search.newestVersion)
        }
        try output.show(plan, under: ["Plan to take back the latest change (\(latest.origin)):"])
        try output.list(passedOver: plan.endangered)
        if let remark { try output.say([Terminal.bold(remark)]) }
    }

    /// How the keys of a change differ between the version before it and `index`.
    ///
    /// The search has passed over any later changes, because they cannot be taken back. A key to which one of them gave
    /// another value is left out, and so stays as it is. Keys that the undo skips are included, so that it lists them.
    private func currentDifferences(of change: LatestChanges.Change, at index: UInt64) async throws
        -> [VikClient.Difference]
    {
        let written = Dictionary(uniqueKeysWithValues: change.differences.map { ($0.key, $0) })
        var differences: [VikClient.Difference] = []
        let scan = try selection.differences(db, since: .version(change.version - 1)).until(.version(index))
        for try await current in scan {
            guard let original = written[current.key] else { continue }
            if UndoAction(original) == .skip {
                differences.append(original)
            } else if UndoAction(current) == .skip || current.after.value == original.after.value {
                differences.append(current)
            }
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
            try add(step.inverse(writtenAt: written), to: &plan)
        }
        let heading = plan.writeCount > 0 ? "Plan to take back the undo:" : "The undo wrote nothing."
        try output.show(plan, under: [heading])
        return plan
    }

    private func add(_ step: UndoStep, to plan: inout UndoPlan) throws {
        try plan.add(step, step.action, example: selection.text(of: step.key))
        if isDryRun { try output.report([(step.key, step.action.rawValue)], asText: true) }
    }
}
