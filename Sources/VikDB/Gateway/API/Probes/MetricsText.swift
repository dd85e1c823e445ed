import NIOCore
import VikPlatform
import VikService
import VikWire

/// The `/metrics` response, in the Prometheus text format (version 0.0.4). Names follow OpenMetrics: they end in their
/// unit, and counters in `_total`.
package struct MetricsText {
    package private(set) var text = ""

    /// - Parameter droppedAuditLines: nil without an audit log.
    package init(_ status: NodeStatus, _ counters: NodeCounters, _ metrics: NodeMetrics, droppedAuditLines: Int?) {
        raft(status, metrics)
        histogram(
            "vikdb_commit_latency_seconds",
            "Time from proposing a write to applying it; normally one sync plus a round trip.", metrics.commitLatency)
        histogram(
            "vikdb_read_latency_seconds",
            "Time from a read's arrival to its reply; normally one round trip between nodes.", metrics.readLatency)
        stages(metrics)
        histogram(
            "vikdb_log_sync_seconds", "Time to write and fdatasync one group of log entries.", metrics.syncLatency)
        gauge(
            "vikdb_log_write_out_seconds", "Age of the log write in progress, or 0. At 2, the node is not ready.",
            metrics.logWriteDelay)
        gauge(
            "vikdb_apply_behind_seconds",
            "Lower bound on how long committed entries have waited. Beyond -request-wait, the node is not ready.",
            metrics.applyDelay)
        stalls(status, metrics)
        histogram("vikdb_log_group_entries", "Entries that shared one fdatasync.", metrics.batchEntries, isTime: false)
        counter("vikdb_log_synced_entries_total", "Entries written to the log.", UInt64(counters.syncedEntries))
        gauge("vikdb_log_size_bytes", "Size of the log's segments; up to about -log-retention-max.", status.logBytes)
        gauge(
            "vikdb_waiting_writes", "Writes waiting for admission, for a leader, or to be applied.",
            UInt64(metrics.waitingWrites))
        gauge(
            "vikdb_queued_writes", "Those waiting writes that wait for admission; 0 unless the node is overloaded.",
            UInt64(metrics.queuedWrites))
        gauge("vikdb_waiting_reads", "Reads waiting for their index.", UInt64(metrics.waitingReads))
        gauge("vikdb_watchers", "Active watchers, including long polls.", UInt64(max(0, metrics.watchers)))
        counter(
            "vikdb_watchers_cut_off_total", "Watchers disconnected for not reading.",
            metrics.lostWatchers)
        transactions(metrics)
        tokens(metrics)
        counter(
            "vikdb_ended_keys_total", "Keys that expired or whose lease ended.", metrics.work.endedKeys)
        counter(
            "vikdb_stale_records_removed_total", "Expiry records removed after their keys were deleted or overwritten.",
            metrics.work.staleRecords)
        counter(
            "vikdb_throttled_writes_total", "Writes with a TTL that were delayed because expiry was overdue.",
            metrics.throttledWrites)
        gauge(
            "vikdb_end_delay_seconds",
            "How late this leader detected the latest expiries; below 0.2 unless many coincide.",
            metrics.expiryDelay)
        counter(
            "vikdb_clock_standstill_seconds_total",
            "Time not counted against leases and TTLs because this leader could not accept renewals.",
            metrics.clockStandstill)
        links(status)
        counter("vikdb_peer_sent_bytes_total", "Bytes sent to other nodes.", counters.wireBytes)
        counter(
            "vikdb_peer_violations_total", "Invalid messages from members, whose connections were closed; should be 0.",
            UInt64(counters.peerViolations))
        snapshots(status, counters)
        engine(status, metrics)
        history(status.history, metrics)
        checks(status.checks)
        if let archive = status.archive {
            gauge(
                "vikdb_archive_index", "Newest version that can be restored; 0 while the archive has lost files.",
                archive.index.rawValue)
        }
        if let lag = status.archive?.lag ?? status.unarchivedTime {
            gauge(
                "vikdb_archive_lag_seconds",
                "Age of the oldest write or lease renewal that is not archived; 0 if there is none.",
                lag.wholeSeconds)
        }
        if let backup = status.archive?.fullBackup {
            gauge(
                "vikdb_archive_full_backup_age_seconds",
                "Age of the newest full backup. It grows on an idle cluster, which needs no new one.",
                backup.age.wholeSeconds)
            gauge(
                "vikdb_archive_full_backup_overdue_seconds", "Time since the next full backup was due; 0 if it is not.",
                backup.overdue.wholeSeconds)
        }
        pressure(metrics.pressure)
        work(metrics)
        // `.max` means that free space has not been measured yet.
        if metrics.freeBytes < .max {
            gauge(
                "vikdb_disk_free_bytes", "Free space on the log's or the tables' disk, whichever is less.",
                metrics.freeBytes)
        }
        gauge(
            "vikdb_plain_peers", "Peers that are connected without encryption, although this node would encrypt.",
            UInt64(status.plainPeers.count))
        expiries(
            "vikdb_certificate_expiry_timestamp_seconds",
            "When the certificate for each use (api, peer) expires, in seconds since 1970.",
            [("api", metrics.apiCertificateExpiry), ("peer", metrics.peerCertificateExpiry)])
        expiries(
            "vikdb_authority_expiry_timestamp_seconds",
            "When the first CA for each use (api, peer) expires, in seconds since 1970.",
            [("api", metrics.apiAuthorityExpiry), ("peer", metrics.peerAuthorityExpiry)])
        gauge("vikdb_disk_full", "Whether writes are rejected because the disk is full.", status.isDiskFull ? 1 : 0)
        gauge(
            "vikdb_halted", "Whether a table that cannot be read keeps the node from applying.", status.isHalted ? 1 : 0
        )
        if let droppedAuditLines {
            counter("vikdb_audit_lines_dropped_total", "Lines dropped from the audit log.", UInt64(droppedAuditLines))
        }
    }

    private mutating func checks(_ status: CheckStatus) {
        gauge(
            "vikdb_check_damaged_files", "Files of this node that a check or a read found damaged; should be 0.",
            UInt64(status.damage.count))
        gauge(
            "vikdb_check_differing_members", "Members whose data differed from this node's at a check; should be 0.",
            UInt64(status.opponents.count))
        gauge(
            "vikdb_check_overdue_seconds",
            "Time since this node should have completed a check; 0 if checks are off or releases are mixed.",
            status.overdue.wholeSeconds)
    }

    private mutating func transactions(_ metrics: NodeMetrics) {
        let name = "vikdb_transactions_total"
        header(
            name, "Transactions and conditional writes from this node's clients. Frequent else means contention.",
            "counter")
        let outcomes: [(label: String, outcomes: [Decision.Outcome])] = [
            ("then", [.then]), ("else", [.otherwise]),
            ("refused", Decision.Outcome.allCases.filter(\.isRejection)),
        ]
        for (label, outcomes) in outcomes {
            let count = outcomes.reduce(0) { $0 + (metrics.transactions[$1] ?? 0) }
            text += "\(name){outcome=\"\(label)\"} \(count)\n"
        }
        text += "\(name){outcome=\"replayed\"} \(metrics.repeatedTransactions)\n"
        counter("vikdb_increments_total", "Increments applied for this node's clients.", metrics.increments)
        counter("vikdb_etcd_requests_total", "Requests to the routes of etcd's JSON gateway.", metrics.etcdRequests)
        counter("vikdb_forwarded_writes_total", "Writes forwarded to the leader.", metrics.forwardedWrites)
        gauge(
            "vikdb_idempotency_keys", "Idempotency keys that the cluster remembers, apart from slots.",
            metrics.idempotencyKeys)
        gauge("vikdb_idempotency_slots", "Slots that the cluster remembers.", metrics.idempotencySlots)
        gauge(
            "vikdb_idempotency_limit", "-max-idempotency-keys, which limits keys and slots separately.",
            metrics.maxIdempotencyKeys)
        gauge(
            "vikdb_idempotency_key_age_seconds",
            "Age of the oldest idempotency key, up to a day. If it falls to 600, new ones get 429.",
            metrics.idempotencyKeyAge)
        gauge(
            "vikdb_pinned_states",
            "States pinned for ranges with snapshot=true (up to 4) and watches with initial=true (up to 4).",
            UInt64(metrics.pinnedStates))
    }

    private mutating func tokens(_ metrics: NodeMetrics) {
        gauge("vikdb_tokens", "Access tokens that the cluster stores.", UInt64(metrics.tokens))
        let modes = "vikdb_token_mode"
        let failures = "vikdb_auth_failures_total"
        header(modes, "1 for the mode that this node has applied.", "gauge")
        for mode in TokenMode.allCases {
            text += "\(modes){mode=\"\(mode.name)\"} \(mode == metrics.tokenMode ? 1 : 0)\n"
        }
        header(failures, "Requests without a valid access token or without a right.", "counter")
        for (action, counts) in [("rejected", metrics.rejectedRequests), ("observed", metrics.observedRequests)] {
            for reason in AuthFailure.allCases {
                text += "\(failures){reason=\"\(reason.rawValue)\",action=\"\(action)\"} \(counts[reason] ?? 0)\n"
            }
        }
    }

    private mutating func stalls(_ status: NodeStatus, _ metrics: NodeMetrics) {
        let isStalled = status.diskStall != nil || status.applyStall != nil
        gauge("vikdb_stalled", "Whether a job hangs, or committed entries are not applied in time.", isStalled ? 1 : 0)
        let name = "vikdb_lane_stall_seconds"
        header(name, "Time for which the oldest job of each lane has made no progress; normally below 0.1.", "gauge")
        for (lane, idleTime) in zip(Lane.allCases, metrics.laneIdleTimes) where lane != .check {
            text += "\(name){lane=\"\(lane)\"} \(idleTime.metricValue)\n"
        }
    }

    private mutating func stages(_ metrics: NodeMetrics) {
        let name = "vikdb_write_stage_seconds"
        header(name, "Time that writes spent in each stage on the leader.", "histogram")
        for (stage, histogram) in [
            ("queue", metrics.queueTime), ("log", metrics.logTime), ("replicate", metrics.replicationTime),
            ("apply", metrics.applyTime), ("answer", metrics.answerTime),
        ] {
            lines(name, histogram, scale: 1e9, label: "stage=\"\(stage)\"")
        }
    }

    private mutating func expiries(_ name: String, _ help: String, _ certificates: [(use: String, time: Int?)]) {
        let known = certificates.filter { $0.time != nil }
        guard !known.isEmpty else { return }
        header(name, help, "gauge")
        for (use, time) in known { text += "\(name){use=\"\(use)\"} \(time!)\n" }
    }

    private mutating func raft(_ status: NodeStatus, _ metrics: NodeMetrics) {
        gauge(
            "vikdb_loop_silence_seconds", "Time since the node's loop last ran; normally below 0.1.", status.age)
        gauge("vikdb_is_leader", "Whether this node leads.", status.role == .leader ? 1 : 0)
        gauge("vikdb_has_leader", "Whether this node knows a leader.", status.leaderID == nil ? 0 : 1)
        gauge("vikdb_term", "Current Raft term.", status.term.rawValue)
        gauge("vikdb_commit_index", "Last entry known to be committed.", status.commitIndex.rawValue)
        gauge("vikdb_applied_index", "Last entry applied.", status.appliedIndex.rawValue)
        gauge("vikdb_last_index", "Last entry of the log.", status.lastIndex.rawValue)
        gauge(
            "vikdb_first_index", "First entry that the log still has, from which watchers can resume.",
            status.firstLogIndex.rawValue)
        counter("vikdb_campaigns_total", "Elections in which this node was a candidate.", metrics.campaigns)
        counter("vikdb_elections_won_total", "Elections that this node won.", metrics.electionsWon)
        gauge("vikdb_members", "Members of the cluster, including learners.", UInt64(status.members.count))
        let followers = status.members.filter { $0.match != nil }
        guard !followers.isEmpty else { return }
        gauges(
            "vikdb_follower_lag_entries",
            "Entries that a follower lacks. A new leader counts its whole log until it hears from it.", followers
        ) { "\($0.lag ?? 0)" }
        gauges(
            "vikdb_follower_last_contact_seconds",
            "Time since a follower's last message, or else since this leader's election.", followers
        ) {
            "\(($0.silence ?? .zero).metricValue)"
        }
        gauges("vikdb_follower_is_voter", "Whether a follower is a voter.", followers) {
            $0.role == .voter ? "1" : "0"
        }
    }

    private mutating func links(_ status: NodeStatus) {
        guard let peers = status.peers, !peers.isEmpty else { return }
        let name = "vikdb_peer_connected"
        header(
            name, "Whether this node can send to a peer (outgoing), and the peer to it (incoming).", "gauge")
        for peer in peers {
            // Announced names need not be unique, so a peer goes by its address until the log names it.
            let listed = status.members.first { $0.id == peer.id && !$0.nodeName.isEmpty }
            let label = (listed?.nodeName ?? peer.address).backslashEscaped
            for (direction, link) in [("outgoing", peer.outgoing), ("incoming", peer.incoming)] {
                text += "\(name){node_id=\"\(label)\",direction=\"\(direction)\"} \(link.isUp ? 1 : 0)\n"
            }
        }
    }

    private mutating func snapshots(_ status: NodeStatus, _ counters: NodeCounters) {
        counter(
            "vikdb_snapshots_sent_total", "Snapshots sent to and installed by followers.",
            UInt64(counters.snapshotsSent))
        counter("vikdb_snapshots_installed_total", "Snapshots installed here.", UInt64(counters.snapshotsInstalled))
        counter(
            "vikdb_snapshots_repeated_total", "Snapshots resent because the log had moved past the previous one.",
            UInt64(counters.snapshotsRepeated))
        counter("vikdb_snapshot_raw_bytes_total", "Snapshot bytes sent, before compression.", counters.snapshotRawBytes)
        counter(
            "vikdb_snapshot_sent_bytes_total", "Snapshot bytes sent, after compression.", counters.snapshotWireBytes)
    }

    private mutating func engine(_ status: NodeStatus, _ metrics: NodeMetrics) {
        gauge("vikdb_unapplied_entries", "Committed entries waiting for the engine.", metrics.unappliedEntries)
        gauge(
            "vikdb_memtable_size_bytes", "Memory used by the memtables; at most three times -memtable-max-size.",
            UInt64(status.memtableBytes))
        gauge(
            "vikdb_sealed_memtables", "Memtables waiting to be flushed. Writes stall at 2.",
            UInt64(metrics.sealedMemtables))
        gauge("vikdb_block_cache_size_bytes", "Memory used by cached blocks.", UInt64(metrics.blockCache.bytes))
        counter("vikdb_block_cache_hits_total", "Data blocks that were read from the cache.", metrics.blockCache.hits)
        counter("vikdb_block_cache_misses_total", "Data blocks that were not in the cache.", metrics.blockCache.misses)
        gauge("vikdb_open_tables", "Tables that are open.", UInt64(metrics.openTables.tables))
        gauge(
            "vikdb_open_tables_size_bytes", "Memory used by the tables' filters and indexes.",
            UInt64(metrics.openTables.bytes))
        gauges(
            "vikdb_tables", "Tables in each table level; normally below 12 in table level 0.", byLevel: metrics.tables)
        gauges("vikdb_tables_size_bytes", "Size of a level's tables.", byLevel: metrics.tableBytes)
        gauges(
            "vikdb_table_entries", "Keys in a level's tables, including deleted keys.", byLevel: metrics.tableEntries)
        gauges("vikdb_table_tombstones", "Tombstones in each level's tables.", byLevel: metrics.tableTombstones)
        gauge(
            "vikdb_sweep_in_progress", "Whether all tables are being merged, on request or to free disk space.",
            metrics.isSweeping ? 1 : 0)
    }

    private mutating func history(_ extent: HistoryExtent?, _ metrics: NodeMetrics) {
        gauge("vikdb_history_tables", "Tables with earlier versions.", UInt64(metrics.historyTables))
        gauge(
            "vikdb_history_size_bytes", "Size of the history tables; above -history-max only until they are pruned.",
            metrics.historyBytes)
        counter(
            "vikdb_history_written_bytes_total", "Size of all history tables written.", metrics.work.historyWrittenBytes
        )
        counter(
            "vikdb_history_damaged_tables_total", "History tables that were dropped because they could not be read.",
            metrics.damagedHistoryTables)
        counter(
            "vikdb_history_clock_steps_total", "Times that a leader's clock was set, or behind the previous leader's.",
            metrics.clockSteps)
        guard let extent else { return }
        gauge("vikdb_history_oldest_index", "First version that can be read.", extent.oldest.rawValue)
        guard let time = extent.time else { return }
        gauge(
            "vikdb_history_oldest_timestamp_seconds", "First time that can be read, in seconds since 1970.",
            time.seconds)
    }

    private mutating func pressure(_ record: PressureRecord) {
        gauge(
            "vikdb_write_pressure", "Backpressure from flushes and merges: 1 if writes are slowed, 2 if stalled.",
            UInt64(record.current.rawValue))
        counter("vikdb_write_slowdowns_total", "Times that writes were slowed down.", record.slowdowns.count)
        counter(
            "vikdb_write_slowdown_seconds_total", "Time during which writes were slowed down.",
            record.slowdowns.duration)
        counter("vikdb_write_stalls_total", "Times that writes were stalled.", record.stalls.count)
        counter(
            "vikdb_write_stall_seconds_total", "Time during which writes were stalled.",
            record.stalls.duration)
    }

    /// Totals since startup.
    private mutating func work(_ metrics: NodeMetrics) {
        let work = metrics.work
        counter("vikdb_applied_bytes_total", "Bytes of keys and values in applied entries.", work.appliedBytes)
        counter("vikdb_log_written_bytes_total", "Bytes of records written to the log.", metrics.logWrittenBytes)
        counter("vikdb_flushes_total", "Memtables flushed to level 0.", work.flushes)
        counter("vikdb_flush_written_bytes_total", "Size of tables that flushes wrote.", work.flushWrittenBytes)
        counter("vikdb_merges_total", "Completed merges.", work.merges)
        header("vikdb_merges_by_cause_total", "Completed merges, by cause.", "counter")
        for (cause, count) in metrics.mergesByCause {
            text += "vikdb_merges_by_cause_total{cause=\"\(cause)\"} \(count)\n"
        }
        counter("vikdb_merge_read_bytes_total", "Size of tables that merges replaced.", work.mergeReadBytes)
        counter("vikdb_merge_written_bytes_total", "Size of tables that merges wrote.", work.mergeWrittenBytes)
        counter("vikdb_table_moves_total", "Moves of tables between levels without rewriting.", work.moves)
        if let amplification = metrics.writeAmplification {
            gauge(
                "vikdb_write_amplification",
                "Bytes written by the log, flushes and merges per byte of keys and values applied, since startup.",
                ratio: amplification)
        }
        if let amplification = metrics.spaceAmplification {
            gauge(
                "vikdb_space_amplification",
                "Total table size divided by the lowest non-empty level's: an upper estimate, ignoring deleted keys.",
                ratio: amplification)
        }
    }

    // MARK: Lines

    private mutating func header(_ name: String, _ help: String, _ type: String) {
        text += "# HELP \(name) \(help)\n# TYPE \(name) \(type)\n"
    }

    private mutating func gauge(_ name: String, _ help: String, _ value: UInt64) {
        header(name, help, "gauge")
        text += "\(name) \(value)\n"
    }

    private mutating func gauge(_ name: String, _ help: String, ratio: Double) {
        header(name, help, "gauge")
        text += "\(name) \(ratio)\n"
    }

    private mutating func gauge(_ name: String, _ help: String, _ duration: some MetricDuration) {
        gauge(name, help, ratio: duration.metricValue)
    }

    private mutating func counter(_ name: String, _ help: String, _ value: UInt64) {
        header(name, help, "counter")
        text += "\(name) \(value)\n"
    }

    private mutating func counter(_ name: String, _ help: String, _ duration: some MetricDuration) {
        header(name, help, "counter")
        text += "\(name) \(duration.metricValue)\n"
    }

    /// One line for each member.
    private mutating func gauges(
        _ name: String, _ help: String, _ members: [MemberStatus], value: (MemberStatus) -> String
    ) {
        header(name, help, "gauge")
        for member in members { text += "\(name){node_id=\"\(member.nodeName.backslashEscaped)\"} \(value(member))\n" }
    }

    /// One line for each level of the engine.
    private mutating func gauges(_ name: String, _ help: String, byLevel values: [some BinaryInteger]) {
        header(name, help, "gauge")
        for (level, value) in values.enumerated() { text += "\(name){level=\"\(level)\"} \(value)\n" }
    }

    private mutating func histogram(_ name: String, _ help: String, _ histogram: Histogram, isTime: Bool = true) {
        header(name, help, "histogram")
        lines(name, histogram, scale: isTime ? 1e9 : 1)
    }

    /// - Parameter scale: how many of the histogram's units make one of the metric's, such as nanoseconds per second.
    private mutating func lines(_ name: String, _ histogram: Histogram, scale: Double, label: String? = nil) {
        // A bucket's labels begin with `label`. The sum and the count have only that one.
        let first = label.map { $0 + "," } ?? ""
        let alone = label.map { "{\($0)}" } ?? ""
        var total: UInt64 = 0
        for (bound, count) in zip(histogram.bounds, histogram.counts) {
            total += count
            text += "\(name)_bucket{\(first)le=\"\(Double(bound) / scale)\"} \(total)\n"
        }
        text += "\(name)_bucket{\(first)le=\"+Inf\"} \(histogram.count)\n"
        text += "\(name)_sum\(alone) \(Double(histogram.sum) / scale)\n\(name)_count\(alone) \(histogram.count)\n"
    }
}

extension Response {
    static func metrics(of host: any RequestHost) -> Response {
        let metrics = MetricsText(
            host.status, host.service.counters, host.service.metrics, droppedAuditLines: host.auditLog?.droppedLines)
        return .lines(metrics.text)
    }
}

/// A duration that a metric can report.
private protocol MetricDuration {
    /// In seconds, with up to three decimal places.
    var metricValue: Double { get }
}

extension TickDuration: MetricDuration {
    fileprivate var metricValue: Double { Double(milliseconds) / 1_000 }
}

extension ClusterDuration: MetricDuration {
    fileprivate var metricValue: Double { Double(milliseconds) / 1_000 }
}

extension TimeAmount: MetricDuration {
    fileprivate var metricValue: Double { Double(wholeMilliseconds) / 1_000 }
}
