import Testing
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// A leader that makes progress, but very slowly, transfers leadership only if that helps (invariant 46).
@Suite(.needsReleaseBuild) struct SlowLeaderTests {
    private static let reports: [(HealthReport, Bool)] = [
        (HealthReport(), true), (HealthReport(pace: 100_000), true), (HealthReport(pace: 500), false),
        (HealthReport(isUnhealthy: true), false),
    ]

    private static func leader() throws -> ShellHarness {
        var engineOptions = EngineOptions()
        engineOptions.memtableMaxBytes = 4 << 20
        let node = try ShellHarness(members: 3, options: NodeOptions(), engineOptions: engineOptions)
        for number in [2, 3] { node.connect(number) }
        node.elect()
        node.tick(400, answeredBy: [2, 3])
        return node
    }

    /// Ticks for less time than it takes to count as stalled.
    ///
    /// - Returns: whether a transfer began.
    private static func transfers(
        _ node: ShellHarness, running lanes: [Lane], followers health: HealthReport, third: HealthReport? = nil,
        eachTick: (Int) -> Void
    ) -> Bool {
        defer { #expect(node.status.applyStall == nil && node.status.diskStall == nil) }
        return (0..<480).contains { tick in
            eachTick(tick)
            node.tick(running: lanes)
            for number in [2, 3] {
                let term = node.core.term
                let health = number == 3 ? third ?? health : health
                node.step(.appendReply(AppendReply(term: term, outcome: .matched(node.core.lastIndex))), from: number)
                node.step(
                    .heartbeatReply(HeartbeatReply(term: term, round: 0, verified: 0, health: health)), from: number)
            }
            return node.core.isTransferringLeadership
        }
    }

    @Test(arguments: reports) func slowFlushCausesATransferToAFastVoterOnly(health: HealthReport, moves: Bool) throws {
        let node = try Self.leader()
        let hasMoved = Self.transfers(node, running: [.log, .apply, .fetch], followers: health) {
            _ = node.put("bulk\($0)", bytes: 100_000)
        }
        #expect(hasMoved == moves)
        #expect(node.lines.contains { $0.contains("much slower than another voter") } == moves)
    }

    /// Writes one key after another. The leader's log takes `own` ticks for each, and its followers' take `others`.
    ///
    /// - Returns: whether the leader has begun a transfer or stepped down.
    private static func givesUp(own: Int, others: Int, ticks: Int = 1_200, _ node: ShellHarness) -> Bool {
        (0..<ticks).contains { tick in
            let phase = tick % max(own, others)
            if phase == 0 { _ = node.put("key", bytes: 1) }
            node.tick(running: phase == own - 1 ? [.log, .apply, .fetch] : [.apply, .fetch])
            for number in [2, 3] {
                let term = node.core.term
                let last = node.core.lastIndex
                if phase == others - 1 {
                    node.step(.appendReply(AppendReply(term: term, outcome: .matched(last))), from: number)
                }
                node.step(.heartbeatReply(HeartbeatReply(term: term, round: 0, verified: 0)), from: number)
            }
            return node.core.isTransferringLeadership || !node.core.isLeader
        }
    }

    @Test(arguments: [(30, 1, true), (8, 1, false), (30, 25, false), (70, 62, false), (1, 30, false)])
    func slowLogCausesATransferOnlyIfAMajorityIsMuchFaster(own: Int, others: Int, moves: Bool) throws {
        let node = try Self.leader()
        #expect(Self.givesUp(own: own, others: others, node) == moves)
        #expect(node.core.isLeader)
        #expect(node.lines.contains { $0.contains("the log is much slower") } == moves)
    }

    @Test func occasionalSlowWritesDoNotAddUpToATransfer() throws {
        let node = try Self.leader()
        for _ in 0..<20 {
            #expect(!Self.givesUp(own: 45, others: 1, ticks: 45, node))
            #expect(!Self.givesUp(own: 1, others: 1, ticks: 7, node))
        }
    }

    @Test(arguments: reports) func applyLagCausesATransferToAFastVoterOnly(health: HealthReport, moves: Bool) throws {
        let node = try Self.leader()
        _ = node.put("bulk", bytes: 100_000)
        #expect(Self.transfers(node, running: [.log, .fetch], followers: health) { _ in } == moves)
    }

    @Test(arguments: [HealthReport(pace: 500), HealthReport(isUnhealthy: true)])
    func oneFastVoterBesideASlowOneCausesNoTransfer(slow: HealthReport) throws {
        let node = try Self.leader()
        _ = node.put("bulk", bytes: 100_000)
        #expect(!Self.transfers(node, running: [.log, .fetch], followers: HealthReport(), third: slow) { _ in })
    }

    @Test func slowFlushThatDelaysNoWriteCausesNoTransfer() throws {
        let node = try Self.leader()
        let hasMoved = Self.transfers(node, running: [.log, .apply, .fetch], followers: HealthReport()) {
            _ = node.put("key\($0)", bytes: $0 < 43 ? 100_000 : 10)
        }
        #expect(!hasMoved && node.engine.backlog.flush != nil)
    }
}
