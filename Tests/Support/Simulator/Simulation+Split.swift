import VikNode
import VikStorage
import VikTestSupport
import VikWire

/// The last act of some runs: any of the disks go back to an earlier state, as when a host restores its virtual
/// machines. Raft then promises nothing, so the oracle is off, and only invariant 62 is checked.
extension Simulation {
    /// Long enough for another time label, and for the commit index to be saved.
    private static let writingTime: UInt64 = 2_500_000

    func splitHistory() {
        let all = members
        guard violation == nil, oracle.committedIndex > 0, all.count > 2 else { return }
        let restored = all.filter { _ in chance(65) }
        splitHistory(restoring: restored.map(\.position), writes: Int(draw(0...1)) * Int(draw(1...150)))
    }

    /// - Parameter writes: how many the restored nodes accept before the others return.
    package func splitHistory(restoring positions: [Int], writes: Int) {
        let all = members
        isUnchecked = true
        for node in all { crash(node, keep: .all, restartAfter: nil) }
        let copies = all.map { $0.disk.copy() }
        for node in all { start(node) }
        guard write("lost", count: 5), all.allSatisfy({ $0.process.map(Self.hasLostKey) == true })
        else { return }
        for node in all { crash(node, keep: .all, restartAfter: nil) }
        for (node, copy) in zip(all, copies) where positions.contains(node.position) {
            trace.note(20, UInt64(node.position), text: "\(node.nodeName)'s disk is an older copy")
            node.disk = copy
            start(node)
        }
        if write("later", count: writes) { coverage[.splitHistories] += 1 }
        for node in all where !positions.contains(node.position) { start(node) }
        _ = write("last", count: 3)
        isUnchecked = false

        let running = all.compactMap(\.process)
        for process in running where !positions.contains(process.node.position) && !Self.hasLostKey(process) {
            fail("a snapshot has overwritten the history of \(process.node.nodeName)")
        }
        let led = running.filter { $0.shell.core.leader != nil }
        if Set(led.map(Self.hasLostKey)).count > 1 { fail("members with different histories follow one leader") }
    }

    private static func hasLostKey(_ process: SimulatedProcess) -> Bool {
        (try? process.engine.view().execute(.get(key: Array("lost".utf8)))) != .value(nil)
    }

    /// - Returns: whether there was a leader to take them.
    private func write(_ key: String, count: Int) -> Bool {
        guard awaitLeader() != nil else { return false }
        for _ in 0..<count {
            if let leader = leaderPosition { _ = put(key, bytes: 500, at: leader) }
            run(for: 5_000)
        }
        run(for: Self.writingTime)
        return true
    }
}
