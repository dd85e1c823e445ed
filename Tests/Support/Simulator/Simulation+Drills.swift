import VikNode
import VikTestSupport
import VikTransport
import VikWire

/// A recovered copy of a store that runs beside its cluster, with the same secret. It has no peers, so it only answers.
struct Drill {
    let identity: MemberIdentity
    let local: LocalHello
    /// The machine whose address leads here.
    let shadowed: SimulatedNode
    /// Nil if the drill runs on that machine, a spare, until its own node first starts.
    let end: UInt64?
}

/// No node may retire for a drill, and old members must still retire for their successor (invariant 54).
extension Simulation {
    var hasDrills: Bool { profile.http == nil && profile.seed.isMultiple(of: 2) }

    /// Runs a recovered store on a spare that may be added later, or elsewhere while a member's name leads to it.
    func startDrill(with configuration: Configuration) {
        let member = configuration.members[0]
        let spare = chance(50) ? nodes.first { !$0.isFounder && !$0.hasRun } : nil
        let identity = MemberIdentity(
            id: member.id, store: member.store, nodeName: member.nodeName,
            address: try! HostPort.parse(spare?.address ?? "drill:7001"), apiAddress: APIAddress("drill:8080"))
        drills.append(
            Drill(
                identity: identity,
                local: LocalHello(clusterID: configuration.clusterID, state: .entries, level: configuration.level),
                shadowed: spare ?? nodes.randomElement(using: &random)!,
                end: spare == nil ? now + draw(100_000...2_000_000) : nil))
    }

    /// The drill that answers at a machine's address now.
    func drill(at node: SimulatedNode) -> Drill? {
        guard isFaulty else { return nil }
        return drills.last { drill in drill.shadowed === node && drill.end.map { now < $0 } ?? !node.hasRun }
    }

    func dial(_ drill: Drill, from process: SimulatedProcess) {
        let address = drill.shadowed.address
        for member in process.members(at: address).sorted() {
            let handshake = Handshake(
                drill.identity, drill.local, received: process.hello(to: member), isFromPeer: false,
                storeRejection: nil)
            guard let reply = handshake.reply(for: handshake.decideAsAcceptor()) else { continue }
            if reply.clusterID == drill.local.clusterID {
                coverage[drill.end == nil ? .drillsAdded : .drillsMisdialled] += 1
            }
            let decision = process.decide(on: reply, dialling: member, at: address)
            switch decision {
            case .accept: fail("\(process.node.nodeName) talks to a drill")
            case .retire: fail("\(process.node.nodeName) retires for a drill at \(reply.address)")
            default: report(decision, on: reply, to: process, dialling: member)
            }
        }
    }

    /// Whether an old member has reached the recovered cluster at an address where it knows a member with a store.
    func mustRetire(_ process: SimulatedProcess, dialling member: MemberID, at target: SimulatedProcess) -> Bool {
        guard process.node.isFormer, process.node.hasSuccessor, !target.node.isFormer,
            target.shell.core.clusterID != .zero,
            let known = process.shell.core.committedConfiguration?.configuration.member(member)
        else { return false }
        return known.store != .zero && known.address == target.address && process.firstPeers[member] == known.address
    }
}
