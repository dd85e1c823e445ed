import VikTestSupport
import VikWire

/// The faults and load that one seed applies to its cluster.
struct RaftFuzzPlan {
    let members: Int
    /// The first members vote; any other is a learner for good.
    let voters: Int
    let loss: Double
    let duplication: Double
    let maxDelay: Int
    let maxDiskDelay: Int
    let crashes: Double
    let cuts: Double
    let pauses: Double
    let wipes: Double
    let proposals: Double
    let forgeries: Double

    init(using random: inout SplitMix64) {
        members = [1, 2, 3, 3, 3, 5, 5, 7].randomElement(using: &random)!
        loss = [0, 0.05, 0.3].randomElement(using: &random)!
        duplication = [0, 0.2].randomElement(using: &random)!
        maxDelay = [1, 4, 15].randomElement(using: &random)!
        maxDiskDelay = [0, 3, 25, 50].randomElement(using: &random)!
        crashes = [0, 0.003, 0.015].randomElement(using: &random)!
        cuts = [0, 0.01, 0.03].randomElement(using: &random)!
        pauses = [0, 0.003].randomElement(using: &random)!
        proposals = 0.4
        forgeries = [0, 0.02].randomElement(using: &random)!
        wipes = members >= 3 ? [0, 0.3].randomElement(using: &random)! : 0
        voters = members >= 3 && Int.random(in: 0..<4, using: &random) == 0 ? members - 1 : members
    }

    /// A plan without faults or load.
    private init(healing plan: RaftFuzzPlan) {
        members = plan.members
        voters = plan.voters
        loss = 0
        duplication = 0
        maxDelay = 1
        maxDiskDelay = 0
        crashes = 0
        cuts = 0
        pauses = 0
        wipes = 0
        proposals = 0
        forgeries = 0
    }

    var healed: RaftFuzzPlan { RaftFuzzPlan(healing: self) }
}

/// Events that must occur with at least one seed, or the run proves nothing.
enum RaftFuzzEvent: Int, CaseIterable {
    case leaderElected, leaderDeposed, messageLost, messageDuplicated, staleTermDelivered
    case crashed, voteLostInCrash, groupTorn, diskWiped, storeRecorded, writeOvertaken
    case logTruncated, appendRejected, fetchServed, commandApplied, readConfirmed, readConfirmedByFollower
    case forgeryRejected
}

/// How often each event happened.
struct RaftFuzzCounts: Equatable {
    private var counts = Array(repeating: 0, count: RaftFuzzEvent.allCases.count)

    subscript(event: RaftFuzzEvent) -> Int {
        get { counts[event.rawValue] }
        set { counts[event.rawValue] = newValue }
    }

    mutating func add(_ other: RaftFuzzCounts) {
        for event in RaftFuzzEvent.allCases { self[event] += other[event] }
    }
}
