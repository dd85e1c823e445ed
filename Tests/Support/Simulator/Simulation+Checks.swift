import VikNode
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// Checks of the copies (invariant 55). A finding is a false alarm unless a scenario has planted its cause, or it is
/// damage after a fault of reads.
extension Simulation {
    func scheduleRequestedCheck() {
        schedule(after: draw(300_000...4_000_000)) { [unowned self] in
            guard isFaulty else { return }
            ask(.check)
            scheduleRequestedCheck()
        }
    }

    func observeChecks(of process: SimulatedProcess) {
        let summary = process.shell.checkSummary
        guard summary != process.seenChecks else { return }
        let hasEnded = summary.result != process.seenChecks.result || summary.index != process.seenChecks.index
        process.seenChecks = summary
        let isExplained = hasPlantedFault || (hasHadReadFault && summary.difference == nil)
        if summary.hasFinding, !isExplained { fail("\(process.node.nodeName) raises a false alarm: \(summary)") }
        if hasEnded, summary.result == .passed { coverage[.checksPassed] += 1 }
        if hasEnded, summary.result == .incomplete { coverage[.checksIncomplete] += 1 }
    }

    package func checkSummary(at position: Int) -> CheckSummary? { nodes[position].process?.shell.checkSummary }

    /// Requests a check, and waits until every running node has its verdict.
    package func runCheck() -> [CheckSummary] {
        let before = oracle.committedIndex
        var summaries: [CheckSummary] { nodes.compactMap { $0.process?.shell.checkSummary } }
        ask(.check, at: leaderPosition)
        run(within: Self.livenessBound) { summaries.allSatisfy { $0.index > before && $0.result != .running } }
        return summaries
    }

    /// Flips one bit of a running node's file.
    package func damage(_ path: String, at offset: Int, of position: Int) {
        hasPlantedFault = true
        nodes[position].disk.corrupt(path, at: offset, xor: 1 << UInt8.random(in: 0..<8, using: &random))
    }

    /// Restarts a node whose tables have the effect of `proposal` in place of the last entry of its log.
    package func forge(_ proposal: Proposal, at position: Int) throws {
        hasPlantedFault = true
        crash(nodes[position], keep: .all, restartAfter: 10_000)
        let engine = try open(nodes[position]).engine
        var entries = oracle.committed.filter { $0.index > engine.appliedIndex }
        guard let last = entries.popLast() else { return fail("the last entry is already in the tables") }
        entries.append(Entry(index: last.index, term: last.term, kind: proposal.kind, payload: proposal.payload))
        while !entries.isEmpty { entries.removeFirst(try engine.apply(entries).count) }
        engine.requestFlush()
        while let job = engine.takeBackgroundJob() { try job.run() }
    }

    /// The paths and contents of a node's files.
    package func files(of position: Int) throws -> [(path: String, bytes: [UInt8])] {
        let disk = nodes[position].disk
        return try [SimulatedNode.logDirectory, SimulatedNode.tableDirectory].flatMap { directory in
            try disk.list(directory).map { "\(directory)/\($0)" }.map { ($0, disk.contents(of: $0) ?? []) }
        }
    }
}
