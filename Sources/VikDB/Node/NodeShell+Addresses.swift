import VikWire

/// Where the members are (invariant 57). The ``AddressBook`` decides.
extension NodeShell {
    /// Called once per tick.
    func followAddresses() {
        let changes: AddressChanges = discovery.addresses.changes
        if !changes.isEmpty, phase.isLogOpen {
            upkeep.save(usedAddresses: changes.record, on: lanes)
            if changes.areMade { events.recordsNewAddresses() }
        }
        followOwnMove()
        let reachesLeader: Bool = core.isLeader || core.leader.map(openLinks.contains) ?? false
        guard discovery.takeQuestion(reachesLeader: reachesLeader, now: now), cluster != .zero, !core.isRemoved else {
            return
        }
        peers.askForAddresses(AddressRequest(clusterID: cluster), at: addressesToAsk)
    }

    func updatePeers() {
        if let changed = discovery.takeChangedPeers(&core) { peers.setPeers(changed) }
    }

    func followOwnMove() {
        let move: OwnMove? = discovery.addresses.ownMove(core)
        // Its followers are about to drop it.
        if move != nil, ownMove == nil, core.isLeader { _ = beginTransfer() }
        ownMove = move
    }

    package var addressesToAsk: [String] { discovery.addressesToAsk(core) }

    /// Nil if this node is of another cluster, or knows no committed configuration.
    package func addressReply(to request: AddressRequest) -> AddressReply? {
        request.clusterID == core.clusterID ? AddressBook.reply(from: core) : nil
    }
}
