import VikClient

/// Carries out the steps of a record that have no result yet, in rounds that fit in memory.
struct UndoRun {
    private static let stepsPerRound: Int = 2_048
    /// More than a transaction holds.
    private static let bytesPerRound: Int = 9 << 20
    /// This many transactions are sent together, after one sync of the record. More would save syncs, but would leave
    /// more steps uncertain after a crash.
    private static let concurrentTransactions: Int = 8

    let record: UndoRecord
    let db: VikClient
    let output: UndoOutput

    /// Writes all open steps, and says how to take them back. A record whose undo wrote nothing is deleted.
    ///
    /// - Throws: a ``CommandFailure`` that says how to go on. Keys that were left alone are not an error here.
    func finish() async throws {
        do {
            try await writeOpenSteps()
        } catch {
            throw advice(after: CommandFailure(error))
        }
        let journal = record.journal
        try output.say(["Undid the changes to \(UndoOutput.keys(journal.writtenCount))."])
        if journal.writtenCount > 0 {
            try output.say(["To take this back: \(output.command("-revert", record))"])
        } else {
            record.remove()
        }
    }

    /// Adds to an error whether anything was changed. If nothing was, it deletes a record that the user has not seen.
    private func advice(after failure: CommandFailure) -> CommandFailure {
        guard record.journal.mayHaveWritten else {
            // The undo's own writes have not shortened history, so the same command can simply be run again.
            if !output.hasNamedRecord { record.remove() }
            return CommandFailure("\(failure.sentence). Nothing was changed", status: failure.status)
        }
        return CommandFailure(
            "\(failure.sentence). The undo may be partly done; finish it with: \(output.command("-resume", record))",
            status: failure.status)
    }

    private func writeOpenSteps() async throws {
        record.rewindSteps()
        var positions = record.journal.states.indices[...]
        while !positions.isEmpty {
            let items = try nextRound(&positions)
            let batches = PlanWriter.batches(of: items)
            guard let first = batches.first else { continue }
            let takesSeveralTransactions = first.count < record.header.steps
            if takesSeveralTransactions, try await writeIfWhole(items) { break }
            if takesSeveralTransactions { try output.nameRecord(record) }
            for start in stride(from: 0, to: batches.count, by: Self.concurrentTransactions) {
                let group = batches[start...].prefix(Self.concurrentTransactions)
                // The record must show that a step may have been sent before it can have been written.
                try record.append(.sending(group.joined().map(\.position)))
                try record.sync()
                try await PlanWriter(db: db).write(group, report: note)
            }
        }
        try record.sync()
    }

    /// - Returns: whether these are all steps of the undo, and one transaction has written them.
    private func writeIfWhole(_ items: [PlanWriter.Item]) async throws -> Bool {
        // The whole plan may be what has failed before.
        guard !record.journal.mayHaveWritten else { return false }
        let bytes = items.reduce(0) { $0 + $1.step.entryBytes }
        guard items.count == record.header.steps, PlanWriter.fits(count: items.count, bytes: bytes) else {
            return false
        }
        try record.append(.sending(items.map(\.position)))
        try record.sync()
        do {
            let version = try await PlanWriter(db: db).writeWhole(items.map(\.step))
            try note(version.map { .written(items[...], version: $0) } ?? .unwritten(items[...]))
            return version != nil
        } catch let error as VikError where error.outcome == .notApplied {
            try note(.unwritten(items[...]))
            throw error
        }
    }

    /// Reads the next open steps from the record, as many as fit in a round.
    ///
    /// - Parameter positions: those of the steps that have not been read; each step that is read is removed.
    private func nextRound(_ positions: inout Range<Int>) throws(CommandFailure) -> [PlanWriter.Item] {
        var items: [PlanWriter.Item] = []
        var bytes = 0
        while items.count < Self.stepsPerRound, bytes < Self.bytesPerRound, let position = positions.popFirst() {
            var step = try record.nextStep()
            // Only a reversal needs it.
            step.replaced = nil
            guard record.journal.isOpen(position) else { continue }
            let isUncertain = record.journal.states[position] == .uncertain
            items.append(PlanWriter.Item(position: position, step: step, isUncertain: isUncertain))
            bytes += step.entryBytes
        }
        return items
    }

    /// Adds a result to the record, and reports it to the user.
    private func note(_ result: PlanWriter.Result) throws {
        switch result {
        case .written(let batch, let version):
            try record.append(.written(batch.map(\.position), version: version))
            try output.report(batch.map { ($0.step.key, $0.step.action.name) }, asText: false)
        case .conflict(let batch):
            try record.append(.conflict(batch.map(\.position)))
            try output.report(batch.map { ($0.step.key, "conflict") }, asText: true)
        case .unwritten(let batch):
            // The transaction had no effect, so its steps are open again, and `-resume` will send them. A step that an
            // earlier run may have written stays uncertain.
            let neverWritten = batch.filter { !$0.isUncertain }
            try record.append(.rejected(neverWritten.map(\.position)))
        }
        let total = UndoOutput.keys(record.header.steps)
        StandardError.writeProgress("vikdb undo: \(record.journal.writtenCount) of \(total)")
    }
}
