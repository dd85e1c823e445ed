import VikClientCommands
import VikPlatform
import VikStorage
import VikStoreTools
import VikWire

/// Gathers the facts for a ``RecoveryPlanner``, and carries out its decision.
struct ClusterRecovery {
    private let target: RecoveryTarget
    private let flags: RecoveryFlags
    private let floor: LogIndex
    /// Nil if the operator has confirmed in advance.
    private let confirm: (() throws(CommandFailure) -> Void)?
    private let replacement: StoreReplacement

    init(
        _ target: RecoveryTarget, _ flags: RecoveryFlags, above floor: LogIndex,
        confirm: (() throws(CommandFailure) -> Void)?
    ) {
        self.target = target
        self.flags = flags
        self.floor = floor
        self.confirm = confirm
        replacement = StoreReplacement(logDirectory: target.logDirectory, tableDirectory: target.tableDirectory)
    }

    /// - Throws: ``CommandFailure``, `StorageError` or `BackupError`.
    func run() throws {
        if try replacement.isSwapInterrupted() {
            let locks = try lockDirectories()
            defer { extendLifetime(locks) }
            try swap()
            return print(RecoveryReport.resumed)
        }
        let store = try StoreRecovery.openUnlessEmpty(
            logDirectory: target.logDirectory, tableDirectory: target.tableDirectory, fileSystem: PosixFileSystem())
        store?.warnOfDroppedRecords()
        let locks = store == nil ? try lockDirectories() : []
        defer { extendLifetime((store, locks)) }
        if let store, store.isInterrupted, store.configuration.members.count == 1 {
            try recover(store, succeeding: store.configuration.clusterID, above: floor)
            return print(RecoveryReport.resumed)
        }
        try compareAndRecover(store)
    }

    private func compareAndRecover(_ store: StoreRecovery?) throws {
        guard let nodeName = target.nodeName ?? store?.member.label else {
            throw CommandFailure("this store is empty, so it does not say which node it is: use -config", status: 2)
        }
        let copies = try flags.archives.flatMap(ArchivedCopy.all)
        if let store { for copy in copies { try copy.compare(with: store) } }
        let report = try survey(as: nodeName, store, copies)
        let planner = report.planner
        // Clients may have seen the versions of any copy.
        let indexes = copies.map(\.highestIndex) + [store?.last.index ?? 0]
        let floor = min(indexes.reduce(floor, max), Succession.maxFloor)
        switch planner.nextStep {
        case .readArchive, .contact, .listen: preconditionFailure("a survey ends with a decision")
        case .reject(let rejection):
            try StandardOutput.write(line: report.table)
            // As when a successful command is repeated.
            if rejection == .majorityExists, planner.others.isEmpty { return print(report.unnecessary) }
            throw CommandFailure("nothing was changed: " + report.sentence(for: rejection))
        case .useStore:
            guard let store else { preconditionFailure("an empty store never wins") }
            let address = try target.addressWithOwnStore(store.member)?.description ?? "ADDRESS"
            try StandardOutput.write(line: report.announcement(using: "its own store", at: address))
            try confirmUnchanged(report, store)
            let predecessor = report.facts.latestGeneration(of: store.configuration.clusterID)
            try recover(store, succeeding: predecessor, above: floor)
            print(report.result(at: address))
        case .useArchive(let position):
            let copy = copies[position]
            let address = try target.address(planner.ownMember).description
            var place = BackupRestoration.Place(
                logDirectory: replacement.newLogDirectory, tableDirectory: replacement.newTableDirectory,
                address: address)
            place.nodeName = target.nodeName ?? planner.ownMember?.nodeName ?? ""
            try StandardOutput.write(line: report.announcement(using: copy.path, at: address))
            try confirmUnchanged(report, store)
            let predecessor = report.facts.latestGeneration(of: copy.facts.cluster)
            try restore(copy, at: place, succeeding: predecessor, above: floor)
            print(report.result(at: address))
        }
    }

    /// Gathers facts until the planner can decide.
    private func survey(as nodeName: String, _ store: StoreRecovery?, _ copies: [ArchivedCopy]) throws -> RecoveryReport
    {
        var facts = RecoveryFacts(nodeName: nodeName, store: store?.facts, archives: copies.map(\.facts))
        facts.configuredAddresses = target.configuredAddresses
        while true {
            let planner = RecoveryPlanner(
                facts, lost: flags.lost, hasNoArchive: flags.hasNoArchive, origin: flags.origin)
            switch planner.nextStep {
            case .readArchive(let position):
                try copies[position].read()
                facts.archives[position] = copies[position].facts
            case .contact(let members, let cluster):
                let peers = try target.contact(members, of: cluster, from: target.address(planner.ownMember))
                for (member, peer) in zip(members, peers) { facts.peers[member.address] = peer }
            case .listen: facts.diallers = try target.diallers(of: planner.ownMember)
            case .reject, .useStore, .useArchive: return RecoveryReport(facts: facts, planner: planner, copies: copies)
            }
        }
    }

    /// While the prompt waits, members may return, and an archive may grow.
    private func confirmUnchanged(_ plan: RecoveryReport, _ store: StoreRecovery?) throws {
        guard let confirm else { return }
        try confirm()
        let archived = try flags.archives.flatMap(ArchivedCopy.all)
        guard archived.map(\.facts.last) == plan.copies.map(\.facts.last) else {
            throw CommandFailure(
                "nothing was changed: an archive has changed meanwhile, so the cluster may still be running. If it is "
                    + "not, run this command again")
        }
        let current = try survey(as: plan.facts.nodeName, store, plan.copies)
        // The same copies lead to the same choice, unless there is an objection.
        guard case .reject(let rejection) = current.planner.nextStep else { return }
        try StandardOutput.write(line: "\nThe situation has changed:\n" + current.table)
        throw CommandFailure("nothing was changed: " + current.sentence(for: rejection))
    }

    private func lockDirectories() throws -> [any FileLock] {
        let fileSystem = PosixFileSystem()
        return try [target.logDirectory, target.tableDirectory].filter(fileSystem.exists).map {
            try fileSystem.lock($0 + "/" + LockedStore.lockName, create: true)
        }
    }

    private func recover(_ store: StoreRecovery, succeeding predecessor: ClusterID, above floor: LogIndex) throws {
        var system = SystemRandomNumberGenerator()
        try replacement.discard()
        _ = try store.forceNewCluster(at: WallClock.now, above: floor, succeeding: predecessor, using: &system)
    }

    private func restore(
        _ copy: ArchivedCopy, at place: BackupRestoration.Place, succeeding predecessor: ClusterID,
        above floor: LogIndex
    ) throws {
        var system = SystemRandomNumberGenerator()
        let restoration = BackupRestoration([place], fileSystem: PosixFileSystem()) { pass, bytes in
            StandardError.writeProgress("vikdb recover: \(pass == 0 ? "verifying" : "writing"), \(bytes >> 20) MiB")
        }
        do {
            defer { StandardError.clearProgress() }
            try replacement.prepare()
            _ = try restoration.run(
                at: WallClock.now, above: floor, wasArchived: copy.isArchive, succeeding: predecessor, using: &system
            ) {
                () throws(BackupError) in try copy.backupReader()
            }
        } catch {
            try? replacement.discard()
            throw error
        }
        try swap()
    }

    private func swap() throws {
        let kept = try replacement.swap(keepingOldIn: "replaced-\(WallClock.now.seconds)")
        if !kept.isEmpty {
            print(LogText.escaped("The previous directories are kept as \(kept.joined(separator: " and "))."))
        }
    }
}
