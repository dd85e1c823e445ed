import VikClientCommands
import VikPlatform
import VikStoreTools
import VikWire

/// What `vikdb recover` prints.
struct RecoveryReport {
    let facts: RecoveryFacts
    let planner: RecoveryPlanner
    let copies: [ArchivedCopy]

    private static func nextSteps(joining address: String = "and this node's address") -> String {
        """
        Start it with its previous settings.
        With vikdb setup, start the other nodes empty, and run vikdb setup finish.
        Otherwise start them empty with -join \(address), and run the vikdb add that each logs.
        Do not start them with -cluster: they could found a second, empty cluster.
        """
    }

    static let resumed: String = "Finished the interrupted recovery of this node. " + nextSteps()

    var unnecessary: String {
        let verdict = "\nThis node is the only member of its cluster, and needs no recovery. " + Self.nextSteps()
        guard facts.clusters.count > 1 else { return verdict }
        return verdict + "\nTo recover another cluster in the table instead, name it with -from."
    }

    /// One row for each copy.
    var table: String {
        var table = TextTable(["COPY", "CLUSTER", "TERM", "VERSION", "NOTE"])
        func append(_ row: String...) { table.append(row.map { LogText.escaped($0) }) }
        func append(_ name: String, _ cluster: ClusterID?, _ last: LogPlace, note: String) {
            let fate = cluster.flatMap(successor).map { "; older generation than \($0)" } ?? ""
            append(name, cluster.map(Self.prefix) ?? "", "\(last.term)", "\(last.index)", note + fate)
        }
        if let store = facts.store {
            let note = store.canStart ? "this node" : "this node, quarantined, retired or half recovered"
            append(facts.nodeName, store.configuration.clusterID, store.last, note: note)
        } else {
            append(facts.nodeName, "this node, which is empty")
        }
        for member in planner.others.sorted(by: { $0.label < $1.label }) {
            switch planner.peer(member) {
            case .store(_, let end):
                let last = LogPlace(term: end.durableTerm, index: end.durableIndex)
                append(member.label, planner.cluster, last, note: "runs at \(member.address)")
            case .silent(let cause): append(member.label, "no response at \(member.address): \(cause)")
            case .empty: append(member.label, "runs at \(member.address), and is empty")
            case .successor: append(member.label, "a recovered cluster runs at \(member.address)")
            case .unknown(let cause): append(member.label, "runs at \(member.address), with unknown data: \(cause)")
            case nil: break
            }
        }
        for copy in copies {
            let gap = copy.highestIndex > copy.facts.last.index ? "; lacks files that lead to \(copy.highestIndex)" : ""
            append(
                copy.path, copy.facts.cluster, copy.facts.last,
                note: "archive up to \(WallClock.text(of: copy.time))" + gap)
        }
        return table.text
    }

    func announcement(using source: String, at address: String) -> String {
        let later = planner.cluster.flatMap(successor).map { "The writes of the later cluster \($0) are left out.\n" }
        return """
            \(table)

            \(later ?? "")\(LogText.escaped("\(facts.nodeName) will become the only member of a new cluster, from \(source)."))
            Writes that only the lost members have are gone.
            \(fateOfOldMembers(address))
            If this is a drill, stop here: use vikdb restore, and another cluster secret.
            """
    }

    private func fateOfOldMembers(_ address: String) -> String {
        switch planner.retirement(at: address) {
        case .all:
            """
            Every old member that reaches this node will retire, so if they are only cut off and still serve,
            this stops them when the network heals.
            """
        case .thoseUnawareOfRemoval:
            """
            Warning: this node was being removed. If that succeeded, old members that return may not retire.
            They would serve beside the new cluster, so make sure that the lost ones never run again.
            """
        case .unlikely:
            """
            Warning: this copy knows no member at \(address), so old members that return may not retire.
            They would serve beside the new cluster. Keep them off, or recover at a member's recorded address.
            """
        }
    }

    func result(at address: String) -> String {
        let done = "\nRecovered \(LogText.escaped(facts.nodeName)). \(Self.nextSteps(joining: address))"
        guard !planner.others.isEmpty else { return done }
        let machines = planner.others.map { "\($0.label) (\((try? HostPort.parse($0.address))?.host ?? ""))" }
        return """
            \(done)
            Until they have rejoined, remove from your clients and the archiver: \
            \(LogText.escaped(machines.sorted().joined(separator: ", "))).
            """
    }

    func sentence(for rejection: RecoveryPlanner.Rejection) -> String {
        switch rejection {
        case .noCopy: "this node has no data. Mount its disk, run this on a node that has data, or give -archive"
        case .clusterNotChosen(let clusters):
            "choose the cluster to recover with -from: " + clusters.map(Self.prefix).joined(separator: " or ")
                + ". Usually it is the one with the latest time"
        case .successorResponds(let name):
            "the cluster has been recovered already, and runs at \(name). Start this node, and do what its log says"
        case .unknownPeer(let name):
            "\(name) runs, and may have newer data. If it has the data that you want, run the command there. If it "
                + "lacks only the secret, use -config. Stop it only if you are sure that its data is of no use"
        case .quarantinedStoreNotComparable:
            "this store is quarantined, so it and the other copies may each have writes that the other lacks. Read its "
                + "file wal/quarantine, and docs/disaster-recovery.md. To keep only this store's data, stop the "
                + "other nodes, and give -no-archive. Otherwise move this store aside"
        case .historiesDiffer:
            "this store and the archive hold different entries for the same version. All entries of an archive were "
                + "committed, so keep the archive unless disks were rolled back; see docs/disaster-recovery.md. To "
                + "keep the archive, add \(facts.nodeName) to -lost. To keep this store, give -no-archive instead of "
                + "-archive"
        case .majorityUncertain(let names):
            "a majority of the voters has data, but the vote of \(names.joined(separator: " or ")) may not count yet. "
                + "Start this node as usual. If no leader is elected within a minute, stop all nodes, and run this "
                + "command here again, with the others in -lost"
        case .majorityExists: "a majority of the voters has its data. Start this node as usual"
        case .majorityLacksArchive:
            "a majority of the voters has data, but lacks writes that the archive has, so their stores are old copies. "
                + "Stop the others, or if there are none move this store aside, and run this again"
        case .notAMember(let name):
            "-lost names \(name), which this copy does not know. If members were added since, start those that survive, "
                + "and name only lost members of the table"
        case .notLost(facts.nodeName):
            "-lost names \(facts.nodeName), which has data. To give that up for an archive, first move its directories aside"
        case .notLost(let name): "-lost names \(name), which has data"
        case .lossNotConfirmed(let names):
            "members that are silent or empty may have newer writes on their disks, so start them if you can. If those "
                + "are gone for good, give -lost \(names.joined(separator: ",").shellQuoted)"
        case .archiveNotNamed: "an archive may be newer. Name it with -archive, or give -no-archive"
        case .runElsewhere(let name) where planner.isStoreGivenUp:
            "\(name) may have more than the archive. Leave this node stopped, stop \(name), and run this command there"
        case .runElsewhere(let name):
            (planner.isBeingRemoved
                ? "this node was being removed, and \(name) is not behind" : "\(name) is further ahead")
                + ". Start this node again, with sudo systemctl start --no-block vikdb. "
                + "If the cluster still has no leader, stop \(name), and run this command there"
        }
    }

    /// Nil if no copy belongs to a later generation.
    private func successor(of cluster: ClusterID) -> String? {
        let latest = facts.latestGeneration(of: cluster)
        return latest == cluster ? nil : Self.prefix(of: latest)
    }

    /// The random part of an id.
    private static func prefix(of cluster: ClusterID) -> String { String(cluster.description.prefix(12)) }
}

extension StoreRecovery {
    /// No later start can report them, because opening the store has dropped them.
    func warnOfDroppedRecords() {
        for damage in droppedRecords {
            StandardError.warn(
                "recover", "dropped a last record that is torn or damaged: \(damage.location): \(damage.reason)")
        }
    }
}
