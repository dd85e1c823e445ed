import VikNode
import VikStorage
import VikTestSupport

/// Tables that cannot be read, for a moment or until the faults end (invariant 33). Whatever reads them meets the
/// fault: entries, merges, snapshots, scans and checks. No node is restarted to cure it.
extension Simulation {
    private static let tableSuffix: String = ".sst"

    func scheduleReadFault() {
        schedule(after: draw(200_000...2_000_000)) { [unowned self] in
            guard isFaulty else { return }
            injectReadFault()
            scheduleReadFault()
        }
    }

    private func injectReadFault() {
        let node = nodes.randomElement(using: &random)!
        guard chance(75) else { return damageTable(of: node) }
        let time = draw(10_000...1_500_000)
        // Machines may share their storage, and with it a hiccup.
        for node in chance(25) ? nodes : [node] { failTableReads(of: node.position, for: time) }
    }

    /// Every read of the node's tables fails for a while, or until it restarts.
    package func failTableReads(of position: Int, for time: UInt64) {
        let node = nodes[position]
        guard let process = node.process, node.disk.readFault == nil else { return }
        trace.note(27, UInt64(position), time, text: "\(node.nodeName) cannot read its tables for \(time) us")
        begin(MemoryFileSystem.ReadFault(suffix: Self.tableSuffix), at: process)
        schedule(after: time) { [disk = node.disk] in disk.readFault = nil }
    }

    /// One table stays unreadable or corrupt for as long as the process and the faults last.
    private func damageTable(of node: SimulatedNode) {
        guard let process = node.process, node.disk.readFault == nil,
            let names = try? node.disk.copy().list(SimulatedNode.tableDirectory),
            let table = names.filter({ $0.hasSuffix(Self.tableSuffix) }).sorted().randomElement(using: &random)
        else { return }
        trace.note(28, UInt64(node.position), text: "\(node.nodeName)'s table \(table) is damaged")
        begin(MemoryFileSystem.ReadFault(suffix: "/" + table, flipsBit: chance(50)), at: process)
    }

    private func begin(_ fault: MemoryFileSystem.ReadFault, at process: SimulatedProcess) {
        coverage[.readFaults] += 1
        hasHadReadFault = true
        process.hasHadReadFault = true
        process.node.disk.readFault = fault
    }

    /// Checks that no node has given up merging, which would end in a write stall only after many more writes.
    func proveMergesResume() {
        var behind: SimulatedNode? { members.first { $0.process?.engine.backlog.merge != nil } }
        guard violation == nil, !run(within: Self.livenessBound, until: { behind == nil }), let behind else { return }
        fail("\(behind.nodeName) no longer merges its tables")
    }
}
