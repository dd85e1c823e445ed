import Testing
import VikNode
import VikPlatform
import VikStorage
import VikWire

struct FlushStaggerTests {
    @Test(arguments: 2...7) func noMajorityFlushesAtTheSameSize(voters: Int) {
        let members = (1...2 * voters).map { number in
            Member(
                id: ShellHarness.member(number), store: ShellHarness.store(number),
                role: number <= voters ? .voter : .learner, address: "", nodeName: "")
        }
        let configuration = Configuration(clusterID: .zero, members: members)
        let groups = Dictionary(grouping: configuration.voters) { FlushStagger.percent(for: $0.id, in: configuration) }
        #expect(groups.values.allSatisfy { $0.count <= voters / 2 })
    }

    @Test(arguments: [false, true], [false, true])
    func memberSealsItsMemtableAtItsOwnThreshold(isLimitedByLog: Bool, appliesAtOnce: Bool) throws {
        var options = EngineOptions()
        if isLimitedByLog { options.maxUnflushedLogBytes = 1_000_000 } else { options.memtableMaxBytes = 1_000_000 }
        let node = try ShellHarness(members: 3, engineOptions: options, appliesAtOnce: appliesAtOnce)
        node.elect()
        node.tick(100, answeredBy: [2, 3])
        let percent = FlushStagger.percent(for: ShellHarness.member(1), in: node.configuration)
        try #require(percent < 100)
        let puts = (1...100).first { _ in
            _ = node.put([UInt8](repeating: 1, count: 10_000))
            node.run(.log)
            node.acknowledge(from: 2)
            node.tick(1, answeredBy: [2, 3])
            return node.engine.statistics.sealedMemtables > 0
        }
        #expect([percent, percent + 1].contains(puts))
    }
}
