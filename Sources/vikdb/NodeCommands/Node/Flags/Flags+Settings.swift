import NIOCore
import VikDB
import VikGateway
import VikNetwork
import VikPlatform
import VikStorage
import VikWire

extension Flags {
    /// The settings to start the node with.
    func settings(_ credentials: LiveCredentials) -> NodeSettings {
        var settings = NodeSettings(logDirectory: directories.walPath, tableDirectory: directories.sstableDir)
        settings.replication = replicationSettings(credentials.peers)
        settings.apiListen = main.addr
        settings.apiAdvertised = main.advertiseAddr
        settings.adminListen = security.adminAddr
        settings.apiCredentials = credentials.api
        settings.rootToken = credentials.rootToken
        settings.isInContainer = Container.hasOwnNetwork()
        settings.auditLog = logging.auditLog
        settings.auditsWrites = logging.auditWrites
        setStorageOptions(in: &settings)
        setNodeOptions(in: &settings)
        setGatewayOptions(in: &settings)
        if let slowRequest = logging.slowRequest {
            settings.gateway.slowThreshold = TimeAmount(slowRequest)
            settings.node.slowThreshold = TimeAmount(slowRequest)
        }
        // This comes last, because the automatic choice divides the gateway's memory among the threads.
        if let threads = api.httpThreads?.fixed {
            settings.httpThreads = threads
        } else {
            settings.deriveHTTPThreads(cores: usableCores())
        }
        return settings
    }

    private func setStorageOptions(in settings: inout NodeSettings) {
        settings.log = LogOptions(segmentBytes: storage.logSegmentSize)
        settings.engine.memtableMaxBytes = storage.memtableMaxSize
        settings.engine.blockCacheBytes = storage.blockCacheSize
        settings.engine.indexCacheBytes = storage.indexCacheSize
        settings.engine.mergeThreads = storage.mergeThreads?.fixed ?? EngineOptions.mergeThreads(cores: usableCores())
        settings.engine.compression = storage.sstableCompression
        if retention.history == .zero {
            settings.engine.history = nil
        } else {
            let secondsRoundedUp = (retention.history + .milliseconds(999)).wholeSeconds
            settings.engine.history?.maxAge = .seconds(secondsRoundedUp)
            settings.engine.history?.maxBytes = UInt64(retention.historyMax)
        }
        // Writes that were acknowledged or are in flight may still need log segments and a table.
        settings.node.minFreeBytes = UInt64(2 * storage.logSegmentSize + storage.memtableMaxSize + (64 << 20))
        settings.engine.space = SpaceBudget(reserve: settings.node.minFreeBytes)
    }

    private func setNodeOptions(in settings: inout NodeSettings) {
        settings.node.heldLevel = replication.holdLevel
        let election = timing.electionTimeout
        settings.node.raft.heartbeatInterval = timing.heartbeat
        settings.node.raft.electionTimeouts = election
        settings.node.raft.usedStoreTimeout = NodeSettings.usedStorePatience * election.upperBound
        settings.node.requestWait = timing.requestWait
        settings.node.leaderWait = min(2 * election.upperBound, timing.requestWait)
        settings.node.logTailEntries = UInt64(storage.logTailEntries)
        settings.node.logTailBytes = UInt64(storage.logTailBytes)
        settings.node.logRetentionMaxBytes = UInt64(storage.logRetentionMax)
        settings.node.watchHistory = .milliseconds(Int(retention.watchHistory.wholeMilliseconds))
        settings.node.snapshotBytesPerSecond = storage.snapshotRate == 0 ? nil : storage.snapshotRate
        settings.node.checkInterval = .seconds((storage.checkEvery + .milliseconds(999)).wholeSeconds)
    }

    private func setGatewayOptions(in settings: inout NodeSettings) {
        settings.gateway.browserRules = BrowserRules(
            allowedHosts: security.allowedHosts ?? [], allowedOrigins: security.allowedOrigins ?? [])
        settings.gateway.readConsistency = api.readConsistency
        settings.gateway.maxConnections = limits.maxConnections
        settings.gateway.maxCollectedBytes = limits.maxBodyMemory
        settings.gateway.maxUnsentBytes = limits.maxAnswerMemory
        settings.gateway.limits.maxKeyBytes = limits.maxKeyBytes
        settings.gateway.limits.maxValueBytes = limits.maxValueBytes
        settings.gateway.forwardsWrites = api.forwardWrites
        settings.gateway.servesEtcdRoutes = api.etcdRoutes
        settings.gateway.limits.maxBatchPairs = limits.maxBatchPairs
        if let count = limits.maxTransactionOperations {
            settings.gateway.limits.maxTransactionOperations = count
            settings.gateway.limits.maxEtcdTransactionOperations = count
        }
        settings.gateway.limits.idempotencyMemory.maxKeys = UInt32(limits.maxIdempotencyKeys)
        settings.node.maxIdempotencyKeys = UInt64(limits.maxIdempotencyKeys)
        settings.gateway.limits.maxBatchBytes = limits.maxBatchBytes
        settings.gateway.limits.maxRangeLimit = limits.maxRangeLimit
    }

    /// Nil without `-node-id`. Validation has made sure that `-cluster` or `-join` comes with it.
    private func replicationSettings(_ credentials: Rotating<PeerCredentials>?) -> NodeSettings.Replication? {
        guard let nodeID = main.nodeID else { return nil }
        let port = main.replicationPort
        let advertised = replication.advertiseReplication
        let start: NodeSettings.Start
        if let members = main.join {
            var join = NodeSettings.Join(members: members, port: port, advertised: advertised)
            join.bootstrapWithout = Array(replication.bootstrapWithout.joined())
            start = .joining(join)
        } else {
            var founders = NodeSettings.Founders(cluster: main.cluster!, port: port, advertised: advertised)
            founders.bootstrapWithout = Array(replication.bootstrapWithout.joined())
            start = .bootstrap(founders)
        }
        var settings = NodeSettings.Replication(nodeName: nodeID, start: start)
        settings.credentials = credentials
        settings.acceptsPlainPeers = security.acceptsPlainPeers
        if let changes = replication.newAddresses { settings.addressChanges = changes }
        return settings
    }
}
