import FoundationEssentials
import VikClient

/// Carries out the plan of a sync. It reads each file when it needs its value.
struct SyncWriter {
    private static let keysPerPart: Int = 500

    let db: VikClient
    let source: any SyncSource
    let prefix: Data
    let output: SyncOutput

    /// For a dry run.
    func warnIfTooLarge(_ plan: [SyncChange]) throws(CommandFailure) {
        if try wholeSteps(plan) == nil { StandardError.warn("sync", Self.tooLarge(plan.count).sentence) }
    }

    /// Writes all changes in one transaction, or none.
    func writeAtomically(_ plan: [SyncChange]) async throws {
        guard let steps = try wholeSteps(plan) else { throw Self.tooLarge(plan.count) }
        let version: UInt64?
        do {
            version = try await PlanWriter(db: db).writeAtomically(steps)
        } catch let error as VikError where error.isSizeRejection {
            throw Self.oversizedKey(error, among: steps) ?? Self.tooLarge(plan.count, error)
        } catch let error as VikError where error.outcome == .unknown {
            throw CommandFailure("\(error.message). Run the command again", status: ClusterStatus.unknown)
        }
        guard let version else {
            throw CommandFailure(
                "a key changed after it was compared, so nothing was written; run the command again",
                status: ClusterStatus.conditionFailed)
        }
        try output.report(plan, writtenAt: version)
    }

    /// Writes the changes in several transactions if need be, except for keys that have changed meanwhile.
    func writeInParts(_ plan: [SyncChange]) async throws {
        // Deletes go last, so that an interruption cannot leave a renamed file without any key.
        let changes = plan.filter { $0.action != .delete } + plan.filter { $0.action == .delete }
        var remaining = changes[...]
        do {
            if let steps = try wholeSteps(changes), steps.count > 1,
                let version = try await PlanWriter(db: db).writeWhole(steps)
            {
                return try output.report(changes, writtenAt: version)
            }
            while !remaining.isEmpty {
                let start = remaining.startIndex
                let items = try zip(start..., nextSteps(&remaining)).map { position, step in
                    PlanWriter.Item(position: position, step: step, isUncertain: false)
                }
                // One at a time, so that an interruption leaves at most one part without its undo.
                for batch in PlanWriter.batches(of: items, maxKeys: Self.keysPerPart) {
                    try await write(batch, of: changes)
                }
            }
        } catch {
            let failure = CommandFailure(error)
            let mayPass = [ClusterStatus.unknown, ClusterStatus.unavailable].contains(failure.status)
            throw CommandFailure(
                "\(failure.sentence). \(output.writtenCount) of \(changes.count) changes are known to be written; "
                    + "\(mayPass ? "" : "fix the cause, and ")run the command again to finish"
                    + (mayPass ? ", on a slow link with a longer -timeout" : ""), status: failure.status)
        }
        guard output.conflictCount == 0 else {
            throw CommandFailure(
                "left alone \(UndoOutput.keys(output.conflictCount)) that changed after the comparison",
                status: ClusterStatus.conditionFailed)
        }
    }

    private func write(_ batch: PlanWriter.Batch, of changes: [SyncChange]) async throws {
        var rejected: [UndoStep] = []
        do {
            try await PlanWriter(db: db).write([batch]) { result in
                switch result {
                case .written(let items, let version):
                    try output.report(items.map { changes[$0.position] }, writtenAt: version)
                    if items.count < changes.count { output.explainInterruption() }
                case .conflict(let items): try output.report(conflicts: items.map { changes[$0.position] })
                case .unwritten(let items): rejected = items.map(\.step)
                }
            }
        } catch let error as VikError {
            throw Self.oversizedKey(error, among: rejected) ?? CommandFailure(error)
        }
        StandardError.writeProgress("vikdb sync: wrote \(output.writtenCount) of \(changes.count) changes")
    }

    /// Nil if no node could take them in one transaction.
    private func wholeSteps(_ plan: [SyncChange]) throws(CommandFailure) -> [UndoStep]? {
        var remaining = plan[...]
        let steps = try nextSteps(&remaining)
        return remaining.isEmpty ? steps : nil
    }

    /// Removes changes and reads their files, until no node could take another in the same transaction.
    private func nextSteps(_ changes: inout ArraySlice<SyncChange>) throws(CommandFailure) -> [UndoStep] {
        var steps: [UndoStep] = []
        var bytes = 0
        while let change = changes.first {
            let value = change.action == .delete ? nil : try source.value(of: change.name).vikBytes
            let step = UndoStep(
                key: (prefix + change.name).vikBytes, value: value, version: change.version, replaced: nil)
            bytes += step.entryBytes
            guard PlanWriter.fits(count: steps.count + 1, bytes: bytes) else { break }
            steps.append(step)
            changes.removeFirst()
        }
        return steps
    }

    /// - Parameter rejection: nil if no node was asked, because none could accept the transaction.
    private static func tooLarge(_ count: Int, _ rejection: VikError? = nil) -> CommandFailure {
        let cause = rejection.map { " The response was: \($0.message)" } ?? ""
        return CommandFailure(
            "the changes to \(UndoOutput.keys(count)) do not fit in one transaction, so none can be written. One holds "
                + "1000 keys and 8 MiB, but a proxy may allow less. To use several, add -partial. To stay "
                + "atomic, see \"Larger directories\" in docs/reloading.md.\(cause)", status: ClusterStatus.rejected)
    }

    /// Names the key if a node has a lower limit for single keys or values, against which `-partial` does not help.
    private static func oversizedKey(_ error: VikError, among steps: [UndoStep]) -> CommandFailure? {
        guard error.isAboutOneKey, let position = error.element, steps.indices.contains(position) else { return nil }
        return CommandFailure("\(steps[position].key): \(error.message)", status: ClusterStatus.rejected)
    }
}
