import Testing
import VikDB
import VikGateway

@Suite struct ThreadCountTests {
    @Test(arguments: [(1, 1), (7, 1), (8, 2), (16, 4), (128, 4)])
    func defaultHTTPThreadsFollowTheCoresAndShareOneBudget(cores: Int, threads: Int) {
        var settings = NodeSettings(logDirectory: "wal", tableDirectory: "tables")
        settings.deriveHTTPThreads(cores: cores)
        #expect(settings.httpThreads == threads && settings.gateway.sharingLoops == threads)
        #expect(settings.gateway.maxCollectedBytes * threads == GatewayOptions().maxCollectedBytes)
        #expect(settings.gateway.maxUnsentBytes * threads == GatewayOptions().maxUnsentBytes)
    }

    @Test func noThreadGetsLessThanTheMinimumBudget() {
        var settings = NodeSettings(logDirectory: "wal", tableDirectory: "tables")
        settings.gateway.maxUnsentBytes = 3 * GatewayOptions.minMemory - 1
        settings.deriveHTTPThreads(cores: 64)
        #expect(settings.httpThreads == 2)
    }
}
