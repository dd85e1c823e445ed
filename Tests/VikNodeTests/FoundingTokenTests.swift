import Testing
import VikNode
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// Invariant 59.
@Suite struct FoundingTokenTests {
    private func mode(_ node: ShellHarness) -> TokenMode { node.engine.stateMachine.tokens.policy.mode }

    @Test(arguments: [false, true]) func noClientIsServedUntilAnyFoundersRootTokenHasClosedTheCluster(isOwn: Bool)
        throws
    {
        let node = try ShellHarness(members: 3, meetsOthers: false, hasRootToken: isOwn)
        node.connect(2)
        node.connect(3, features: isOwn ? [] : .rootToken)
        node.elect()
        let write = node.put([1])
        let read = node.get()
        node.tick(5)
        #expect(node.outcome(of: write) == nil && node.outcome(of: read) == nil && mode(node) == .off)
        for _ in 0..<3 {
            node.acknowledge(from: 2)
            node.tick(2, answeredBy: [2])
        }
        #expect(mode(node) == .enforce)
        #expect(node.rejection(of: write) == .tokensChanged)
    }

    @Test(arguments: [false, true], [false, true])
    func restartWithARootTokenClosesOnlyAClusterWithoutWrites(isWritten: Bool, isFlushed: Bool) throws {
        let disk = MemoryFileSystem()
        do {
            let node = try ShellHarness(fileSystem: disk)
            if isWritten { _ = (node.put([1]), node.delete("key")) }
            node.tick(5)
            #expect(mode(node) == .off)
            if isFlushed {
                node.engine.requestFlush()
                while let job = node.engine.takeBackgroundJob() { try job.run() }
            }
            try #require((node.engine.flushed.index > 0) == isFlushed)
        }
        let restarted = try ShellHarness(fileSystem: disk, hasRootToken: true)
        restarted.tick(10)
        #expect(mode(restarted) == (isWritten ? .off : .enforce))
    }
}
