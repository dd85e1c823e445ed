import NIOCore
import VikDB
import VikNode
import VikPlatform
import VikService
import VikTestSupport
import VikWire

/// The files that let a node found a cluster, or keep it from starting. Power may fail while they change.
extension Simulation {
    private static let dataDirectory = "/data"
    private static let removalInterval: UInt64 = 20_000

    // MARK: Founding

    private func foundersFile(on disk: MemoryFileSystem) -> FoundersFile {
        FoundersFile(in: Self.dataDirectory, fileSystem: disk)
    }

    /// Gives the founders a file in place of `-cluster`, as `vikdb setup install` does.
    package func installFounders() {
        for node in nodes where node.isFounder {
            node.isInstalled = true
            writeFoundersFile(on: node.disk)
        }
    }

    private func writeFoundersFile(on disk: MemoryFileSystem) {
        do {
            try disk.createDirectory(Self.dataDirectory)
            let file = try disk.open(foundersFile(on: disk).path, .create)
            let founders = try cluster.map { try HostPort.parse($0) }
            try file.write(ByteBuffer(bytes: FoundersFile.contents(listing: founders)), at: 0)
            try file.sync()
            try disk.syncDirectory(Self.dataDirectory)
        } catch {
            fail("cannot install a founder: \(error)")
        }
    }

    /// An installed node without the file joins. Only a lost disk may leave it with neither the file nor an entry.
    func readFoundersFile(of node: SimulatedNode, hasEntries: Bool) throws(StorageError) -> StartPlanner.FounderList? {
        guard node.isInstalled else { return nil }
        let file = foundersFile(on: node.disk)
        if let text = try file.read() {
            if node.claims.hasRemovedFounders { fail("\(node.nodeName) can found a cluster again") }
            let addresses = text.dropLast().split(separator: ",").map { try! HostPort.parse(String($0)) }
            return StartPlanner.FounderList(path: file.path, addresses: addresses)
        }
        if !hasEntries {
            if node.isFounder, !node.hasLostDisk { fail("\(node.nodeName) has lost its right to found the cluster") }
            node.isFounder = false
        }
        return nil
    }

    func scheduleFoundersRemoval(by process: SimulatedProcess) {
        let node = process.node
        let file = foundersFile(on: node.disk)
        guard node.isInstalled, node.disk.contents(of: file.path) != nil else { return }
        at(process, after: Self.removalInterval) { [unowned self] in
            let isOnRecord = process.board.status.isOnRecord
            let losesPower = isFaulty && chance(isOnRecord ? 50 : 1)
            if losesPower { node.disk.crashAfter(calls: .random(in: 0...2, using: &random)) }
            if isOnRecord, (try? file.remove()) != nil { node.claims.hasRemovedFounders = true }
            if losesPower {
                coverage[.crashInFounding] += 1
                end(process, keep: drawKeep(), restartAfter: draw(10_000...300_000))
            } else if !isOnRecord {
                scheduleFoundersRemoval(by: process)
            }
        }
    }

    // MARK: Retirement and quarantine

    /// Marks the store of a node that has stopped. A finished mark must survive a power loss. An unfinished one may be
    /// lost, but must not damage the store.
    func preventRestart(of node: SimulatedNode, after failure: StorageError) {
        if chance(50) { node.disk.crashAfter(calls: .random(in: 0..<4, using: &random)) }
        let result = Result {
            try LockedStore.preventRestart(
                after: failure, walDirectory: SimulatedNode.logDirectory, tableDirectory: SimulatedNode.tableDirectory,
                fileSystem: node.disk)
        }
        if node.disk.hasReachedCrashPoint { coverage[.crashInMarking] += 1 }
        node.disk.crash(keep: drawKeep(), using: &random)
        do throws(StorageError) {
            _ = try LockedStore.open(
                walDirectory: SimulatedNode.logDirectory, tableDirectory: SimulatedNode.tableDirectory,
                fileSystem: node.disk.copy(), using: &random)
            if case .success = result { fail("\(node.nodeName) can start again after: \(failure)") }
        } catch {
            switch (error, failure) {
            case (.retired, .retired), (.rolledBack, .rolledBack): break
            default: fail("\(node.nodeName) cannot open its marked store: \(error)")
            }
        }
    }
}
