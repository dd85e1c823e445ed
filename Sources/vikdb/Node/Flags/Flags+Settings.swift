import VikDB
import VikWire

extension Flags {
    /// The settings to start the node with.
    func settings(_ credentials: LiveCredentials) -> NodeSettings {
        var settings = NodeSettings(
            logDirectory: storage.directories.walPath, tableDirectory: storage.directories.sstableDir)
        settings.replication = replication.settings(credentials.peers)
        settings.apiListen = addr
        settings.apiAdvertised = replication.advertiseAddr
        settings.adminListen = replication.adminAddr
        settings.apiCredentials = credentials.api
        settings.rootToken = credentials.rootToken
        settings.auditLog = api.auditLog
        settings.auditsWrites = api.auditWrites
        settings.log = LogOptions(segmentBytes: storage.logSegmentSize)
        settings.engine.memtableMaxBytes = storage.memtableMaxSize
        settings.engine.blockCacheBytes = storage.blockCacheSize
        settings.engine.indexCacheBytes = storage.indexCacheSize
        settings.engine.mergeThreads = storage.mergeThreads?.fixed ?? EngineOptions.mergeThreads(cores: usableCores())
        settings.engine.compression = storage.sstableCompression
        settings.engine.history?.seconds = (storage.history + 999) / 1_000
        settings.engine.history?.maxBytes = UInt64(storage.historyMax)
        if storage.history == 0 { settings.engine.history = nil }
        settings.node.heldLevel = replication.holdLevel

        let election = timing.electionTimeout
        settings.node.raft.heartbeatInterval = .milliseconds(timing.heartbeat)
        settings.node.raft.electionTimeouts = .milliseconds(election.lowerBound) ... .milliseconds(election.upperBound)
        settings.node.raft.usedStoreTimeout = .milliseconds(NodeSettings.usedStorePatience * election.upperBound)
        settings.node.requestWait = .milliseconds(timing.requestWait)
        settings.node.leaderWait = .milliseconds(min(2 * election.upperBound, timing.requestWait))
        settings.node.logTailEntries = UInt64(storage.logTailEntries)
        settings.node.logTailBytes = UInt64(storage.logTailBytes)
        settings.node.logRetentionMaxBytes = UInt64(storage.logRetentionMax)
        settings.node.watchHistory = .milliseconds(Int(storage.watchHistory))
        settings.node.snapshotBytesPerSecond = storage.snapshotRate == 0 ? nil : storage.snapshotRate
        // Writes that were acknowledged or are in flight may still need log segments and a table.
        settings.node.minFreeBytes = UInt64(2 * storage.logSegmentSize + storage.memtableMaxSize + (64 << 20))
        settings.engine.space = SpaceBudget(reserve: settings.node.minFreeBytes)

        settings.gateway.browserRules = BrowserRules(
            allowedHosts: api.allowedHosts ?? [], allowedOrigins: api.allowedOrigins ?? [])
        settings.gateway.readConsistency = api.readConsistency
        if let slowRequest {
            settings.gateway.slowNanoseconds = slowRequest * 1_000_000
            settings.node.slowNanoseconds = slowRequest * 1_000_000
        }
        settings.gateway.maxConnections = api.maxConnections
        settings.gateway.maxCollectedBytes = api.maxBodyMemory
        settings.gateway.maxUnsentBytes = api.maxAnswerMemory
        settings.gateway.limits.maxKeyBytes = api.maxKeyBytes
        settings.gateway.limits.maxValueBytes = api.maxValueBytes
        settings.gateway.forwardsWrites = api.forwardWrites
        settings.gateway.servesEtcdRoutes = api.etcdRoutes
        settings.gateway.limits.maxBatchPairs = api.maxBatchPairs
        settings.gateway.limits.maxTransactionOperations = api.maxTransactionOperations
        settings.gateway.limits.idempotencyMemory.maxKeys = UInt32(api.maxIdempotencyKeys)
        settings.gateway.limits.maxBatchBytes = api.maxBatchBytes
        settings.gateway.limits.maxRangeLimit = api.maxRangeLimit
        if let threads = api.httpThreads?.fixed {
            settings.httpThreads = threads
        } else {
            settings.deriveHTTPThreads(cores: usableCores())
        }
        return settings
    }
}

extension ReplicationFlags {
    /// Nil without `-node-id`. Validation has made sure that `-cluster` or `-join` comes with it.
    fileprivate func settings(_ credentials: Rotating<PeerCredentials>?) -> NodeSettings.Replication? {
        guard let nodeID else { return nil }
        let start: NodeSettings.Start
        if let join {
            start = .joining(
                NodeSettings.Join(members: join, port: replicationPort, advertised: advertiseReplication))
        } else {
            var founders = NodeSettings.Founders(
                cluster: cluster!, port: replicationPort, advertised: advertiseReplication)
            founders.bootstrapWithout = bootstrapWithout.flatMap { $0 }
            start = .bootstrap(founders)
        }
        var replication = NodeSettings.Replication(nodeName: nodeID, start: start)
        replication.credentials = credentials
        replication.plainPeers = acceptPlainPeers
        if let newAddresses { replication.addressChanges = newAddresses }
        return replication
    }
}
