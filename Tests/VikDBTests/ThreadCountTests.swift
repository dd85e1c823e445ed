import Testing
import VikDB
import VikGateway

@Suite struct ThreadCountTests {
    @Test(arguments: [(1, 1), (3, 1), (4, 2), (7, 3), (8, 4), (128, 4)])
    func defaultHTTPThreadsFollowTheCoresAndShareOneBudget(cores: Int, threads: Int) {
        var settings = NodeSettings(logDirectory: "wal", tableDirectory: "tables")
        settings.deriveHTTPThreads(cores: cores)
        #expect(settings.httpThreads == threads && settings.gateway.sharingLoops == threads)
        #expect(settings.gateway.maxCollectedBytes == GatewayOptions().maxCollectedBytes / threads)
        #expect(settings.gateway.maxUnsentBytes == GatewayOptions().maxUnsentBytes / threads)
    }

    @Test(arguments: [2, 4, 6, 8]) func largestBodyFolderAndEtcdRangeFitOneThreadsShare(cores: Int) {
        var settings = NodeSettings(logDirectory: "wal", tableDirectory: "tables")
        settings.deriveHTTPThreads(cores: cores)
        let gateway = settings.gateway
        let headBytes = 1_024
        #expect(gateway.limits.maxTransactionBodyBytes <= gateway.maxCollectedBytes)
        #expect(FolderEncoder.maxEncodedBytes + headBytes <= gateway.maxUnsentBytes)
        #expect(gateway.maxEtcdRangeBytes + headBytes <= gateway.maxUnsentBytes)
        #expect(gateway.maxEtcdRangeBytes > 63 << 20)
    }

    @Test func noThreadGetsLessThanTheMinimumBudget() {
        var settings = NodeSettings(logDirectory: "wal", tableDirectory: "tables")
        settings.gateway.maxUnsentBytes = 3 * GatewayOptions.minMemory - 1
        settings.deriveHTTPThreads(cores: 64)
        #expect(settings.httpThreads == 2)
    }
}
