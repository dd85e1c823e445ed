import VikCommandLine

/// The steps of `vikdb setup rotate`. Each follows from the inventory and from what the nodes have loaded, so the work
/// can be interrupted anywhere.
extension SetupPlanner {
    package enum RotationStep: Equatable {
        case wait([SetupObstacle])
        case stop(SetupObstacle)
        /// Save this inventory, and plan again.
        case record(Inventory)
        /// Ask the operator whether the machines that a recovery has left behind are wiped.
        case confirmWipe
        /// Write a new one into the directory.
        case replaceClusterSecret
        case replaceRootToken
        /// Give these nodes their current bundles. The others that are named hold up the next stage.
        case install([Inventory.Node], RotationStage, waitingFor: [SetupObstacle])
        /// Save this inventory, in which the rotation is over.
        case finish(Inventory)
    }

    /// Enough for a machine that has missed thirty rotations.
    private static let maxPredecessors: Int = 64

    /// - Parameters:
    ///   - own: the directory's credentials.
    ///   - reported: by name, those that the nodes have loaded.
    package func nextRotationStep(
        hasTokens: Bool, own: CredentialFingerprints, reported: [String: CredentialFingerprints]
    ) -> RotationStep {
        switch firstStep(hasTokens: hasTokens) {
        case .wait(let obstacles): return .wait(obstacles)
        case .stop(let obstacle): return .stop(obstacle)
        case .record(let observed): return .record(observed)
        case .change, .complete, nil: break
        }
        let strangers = (survey.leader?.members ?? []).filter { member in
            !inventory.current.contains { $0.entry(in: [member]) != nil }
        }
        guard strangers.isEmpty else { return .wait(strangers.map { .unknownMember($0.label) }) }
        guard inventory.hasLostMachines != true else { return .confirmWipe }
        var next: Inventory = inventory
        let known: [String] = inventory.predecessors ?? []
        let found: [String] = inventory.current.flatMap { reported[$0.name]?.all ?? [] }
        // A credential that is unknown means that this is an old copy of the directory, whose own may have leaked.
        let begins: Bool = inventory.rotation == nil || found.contains { !own.all.contains($0) && !known.contains($0) }
        let old: [String] = begins ? own.all + found : []
        next.predecessors = Array((known + Set(old).subtracting(known).sorted()).suffix(Self.maxPredecessors))
        if inventory.rotation == nil {
            next.rotation = Inventory.Rotation()
            // A machine that is removed from here on has the new credentials.
            next.isRotationDue = nil
        }
        guard next == inventory, let rotation = inventory.rotation else { return .record(next) }
        if own.clusterSecrets.count > 1 || own.clusterSecrets.contains(where: known.contains) {
            return .replaceClusterSecret
        }
        if let token = own.rootToken, known.contains(token) { return .replaceRootToken }
        guard rotation.secret == own.clusterSecrets[0] else {
            next.rotation = Inventory.Rotation(stage: .accept, secret: own.clusterSecrets[0])
            return .record(next)
        }
        return step(at: rotation.stage, own: own, reported: reported)
    }

    private func step(
        at stage: RotationStage, own: CredentialFingerprints, reported: [String: CredentialFingerprints]
    ) -> RotationStep {
        // A planned node may have been installed already.
        let silent: [SetupObstacle] = inventory.current.filter { $0.isLost != true && reported[$0.name] == nil }
            .map { .credentialsUnknown($0.name) }
        let behind: [Inventory.Node] = inventory.current.filter { node in
            guard let loaded = reported[node.name] else { return false }
            let secrets: [String] = stage.secrets(taking: own.clusterSecrets[0], after: loaded.clusterSecrets)
            return secrets != loaded.clusterSecrets || loaded.hasForeignRootToken(for: own)
        }
        guard behind.isEmpty else { return .install(behind, stage, waitingFor: silent) }
        guard silent.isEmpty else { return .wait(silent) }
        var next: Inventory = inventory
        guard stage != .replace else {
            next.rotation = nil
            return .finish(next)
        }
        next.rotation?.stage = stage == .accept ? .prefer : .replace
        return .record(next)
    }
}
